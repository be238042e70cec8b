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
        stage: [check, quick, slow --shard=1/3, slow --shard=2/3, slow --shard=3/3, upgrade]
    # The tests need Debian's packages, and root to create mounts, namespaces and cgroups.
    container:
      image: node:24.22.3-bookworm
      options: --privileged --init --shm-size=4g
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          path: main
          fetch-depth: 0 # the upgrade test builds the previous release
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          micromamba-version: 2.9.0-0
      - run: main/.ci/run ${{ matrix.stage }}

  shared:
    name: registry data and cluster (need SHARED_REPOSITORY)
    # A pull request from a fork gets no secrets.
    if: >-
      vars.SHARED_REPOSITORY != '' &&
      (github.event_name != 'pull_request' || github.event.pull_request.head.repo.full_name == github.repository)
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: node:24.22.3-bookworm
      options: --privileged --init --shm-size=4g
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          path: main
          persist-credentials: false
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          repository: ${{ vars.SHARED_REPOSITORY }}
          token: ${{ secrets.SHARED_TOKEN || github.token }}
          path: shared
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          micromamba-version: 2.9.0-0
      - run: main/.ci/run shared
