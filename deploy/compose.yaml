# docker compose -f deploy/compose.yaml up -d --wait --wait-timeout 120
# https://localhost:8443/ shows how to set up clients. Clients must trust the CA that the mirror creates:
#   docker compose -f deploy/compose.yaml exec terramirror cat /data/trust/ca.pem > terramirror-ca.pem
services:
  terramirror:
    image: terramirror:3.0.0
    build: ..
    restart: unless-stopped
    # Must exceed the 30 seconds that running downloads get to finish.
    stop_grace_period: 45s
    ports:
      - "8443:8443"
    environment:
      # The token for the admin API inside the container. If it is not set, the mirror generates a token.
      - TERRAMIRROR_ADMIN_TOKEN
    read_only: true
    tmpfs:
      # Used only to cache compiled code, which speeds up the next start.
      - /tmp
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    volumes:
      # Do not delete this volume. It contains the cached archives and the CA that clients trust.
      - data:/data
      # Reads your own config.yaml if there is one beside this file; keep `listen.host: "::"` and `dataDir: /data`.
      # A directory, because a container does not notice when a mounted file is replaced.
      # User 65532 must be able to read it: chmod a+rx deploy
      # To mount another file into it, first create an empty file of that name beside this one.
      - ./:/etc/terramirror:ro
volumes:
  data:
    name: terramirror
