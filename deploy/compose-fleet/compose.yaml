# Three replicas behind https://localhost:8443/, and an S3 server. See docs/high-availability.md.
x-bucket-credentials: &bucket-credentials
  AWS_ACCESS_KEY_ID: terramirror
  AWS_SECRET_ACCESS_KEY: ${BUCKET_SECRET:?set it in the file of --env-file; terramirror token --key prints one}

services:
  terramirror:
    image: terramirror:3.0.0
    build: ../..
    # With --config, a missing file is an error, and the image's defaults do not apply.
    command: [serve, --config, config.yaml]
    deploy: { replicas: 3 }
    restart: unless-stopped
    # Must exceed the time that running downloads and uploads get to finish.
    stop_grace_period: 45s
    depends_on:
      bucket: { condition: service_healthy }
    environment:
      <<: *bucket-credentials
      TERRAMIRROR_SHARED_KEY: ${TERRAMIRROR_SHARED_KEY:?set it in the file of --env-file; terramirror token --key prints one}
      TERRAMIRROR_ADMIN_TOKEN: ${TERRAMIRROR_ADMIN_TOKEN:-}
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    volumes:
      # An anonymous volume, so that each replica gets its own.
      - /data
      # A directory, because a container does not notice when a mounted file is replaced.
      - ./:/etc/terramirror:ro

  bucket:
    image: chrislusf/seaweedfs:4.18
    restart: unless-stopped
    command:
      - server
      - -dir=/data
      # Only the S3 API checks credentials, so the server's other components listen only inside the container.
      - -ip=127.0.0.1
      - -ip.bind=127.0.0.1
      - -s3
      - -s3.ip.bind=0.0.0.0
      - -s3.port.iceberg=0
      - -master.peers=none
      - -master.telemetry=false
      # Up to 100 GB, allocated as needed.
      - -volume.max=100
      - -master.volumeSizeLimitMB=1000
      - -master.volumePreallocate=false
    environment: *bucket-credentials
    healthcheck:
      # Creates the bucket if it is missing; the next check then succeeds.
      test: >-
        echo s3.bucket.list | weed shell -master=127.0.0.1:9333 | grep -q terramirror ||
        { echo s3.bucket.create -name terramirror | weed shell -master=127.0.0.1:9333; exit 1; }
      interval: 10s
      start_period: 2m
    volumes:
      - bucket:/data

  balancer:
    image: caddy:2
    restart: unless-stopped
    depends_on: [terramirror]
    ports:
      - "8443:8443"
    volumes:
      - ./:/etc/caddy:ro
      # Do not delete this volume. It contains the CA that clients trust.
      - balancer:/data

volumes:
  bucket:
  balancer:
