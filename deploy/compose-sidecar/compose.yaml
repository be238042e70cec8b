# A runner with its own mirror. Copy this directory, and edit config.yaml in parent/ or seed/.
# See docs/sidecar-recipes.md.
#   SIDECAR=parent docker compose run --rm runner terraform init
services:
  runner:
    image: registry.example/your-terraform-runner:1
    # Shares the mirror's loopback address. If the mirror's container restarts, the runner must restart too.
    network_mode: service:terramirror
    depends_on:
      terramirror: { condition: service_healthy }
    environment:
      TF_CLI_CONFIG_FILE: /terramirror/cli.tfrc
      GIT_CONFIG_SYSTEM: /terramirror/gitconfig
    working_dir: /work
    volumes:
      - client:/terramirror:ro
      # Your Terraform code. It must not contain the directory with the token.
      - ./work:/work
  terramirror:
    image: terramirror:3.0.0
    # With --config, a missing file is an error, and the image's defaults do not apply.
    command: [serve, --config, config.yaml]
    # Must exceed the 30 seconds that running downloads get to finish.
    stop_grace_period: 45s
    healthcheck:
      test: [CMD, terramirror, healthcheck]
      interval: 5s
      timeout: 10s
      # For a large seed. The runner starts at the first success.
      start_period: 30m
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    volumes:
      - data:/data
      - client:/terramirror
      # A directory, because a container does not notice when a mounted file is replaced.
      - ./${SIDECAR:-parent}:/etc/terramirror:ro
volumes:
  data:
  client:
    # An ordinary volume would belong to root.
    driver_opts: { type: tmpfs, device: tmpfs, o: "size=1m,uid=65532,mode=0755" }
