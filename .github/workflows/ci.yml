name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    secrets:
      SHARED_TOKEN:
        required: false

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  stage:
    name: ${{ matrix.stage }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        stage: [check, quick, slow --shard=1/3, slow --shard=2/3, slow --shard=3/3, cluster, released]
    # The tests need Debian's packages, and root to create mounts, namespaces and cgroups.
    container:
      image: node:24-bookworm
      options: --privileged --init --shm-size=4g
    steps:
      - name: Require the test data
        if: vars.SHARED_REPOSITORY == ''
        run: |
          echo "::error::Set the repository variable SHARED_REPOSITORY. See CONTRIBUTING.md."
          exit 1
      - uses: actions/checkout@v5
        with:
          path: main
          persist-credentials: false
      - uses: actions/checkout@v5
        with:
          repository: ${{ vars.SHARED_REPOSITORY }}
          token: ${{ secrets.SHARED_TOKEN || github.token }}
          path: shared
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - run: main/.ci/run ${{ matrix.stage }}
