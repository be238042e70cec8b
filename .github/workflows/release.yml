name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+*"]

permissions: {}

defaults:
  run:
    shell: bash

jobs:
  # Every "npm run" uses the bundled Node.js, so this job has none, and the others wait for it.
  # The lock file guarantees that they install the same binaries.
  node:
    name: compare the bundled Node.js with the official one
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
    container:
      image: node:24.22.3-bookworm
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: npm ci --ignore-scripts --no-fund --no-audit
      - run: /usr/local/bin/node packaging/official-node.ts

  ci:
    needs: node
    uses: ./.github/workflows/ci.yml
    permissions:
      contents: read
    secrets:
      SHARED_TOKEN: ${{ secrets.SHARED_TOKEN }}

  # The dependencies run only in jobs that cannot publish.
  build:
    needs: node
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: docker/setup-qemu-action@96fe6ef7f33517b61c61be40b68a1882f3264fb8 # v4.2.0
        with:
          platforms: arm64
          cache-image: false
      - uses: docker/setup-buildx-action@37fe631027851001ddb9b187196cc803df7f5f0e # v4.3.0
        with:
          cache-binary: false
      - run: npm ci --no-fund --no-audit
      - run: npm run release:build -- "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: release
          path: |
            build/release
            build/release-notes.md
          if-no-files-found: error
          compression-level: 0
          retention-days: 7

  image:
    name: start the image on ${{ matrix.runner }}
    needs: build
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 10
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: build
      - run: command -v skopeo || { sudo apt-get update && sudo apt-get install --yes skopeo; }
      # "docker load" may not accept an archive for several CPU types, so skopeo picks this runner's image.
      - name: Load the image
        run: |
          skopeo copy "oci-archive:build/release/terramirror-${GITHUB_REF_NAME#v}-image.tar" docker-archive:image.tar:terramirror:latest
          docker load --input image.tar
      - name: Start, use and stop the mirror
        run: |
          docker run -d --name mirror -p 127.0.0.1:8443:8443 -v terramirror:/data --read-only --tmpfs /tmp --stop-timeout 45 terramirror
          trap 'docker logs mirror' EXIT
          timeout 60 sh -c 'until docker exec mirror terramirror healthcheck; do sleep 1; done'
          docker exec mirror terramirror --version | grep -F "${GITHUB_REF_NAME#v}"
          docker exec mirror terramirror stats
          docker exec mirror git --version
          docker exec mirror cat /data/trust/ca.pem >ca.pem
          curl -fsS --cacert ca.pem --output install.sh https://localhost:8443/install.sh
          docker stop mirror
          [ "$(docker wait mirror)" = 0 ]

  publish:
    needs: [ci, build, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write # the GitHub release
      packages: write # the image and the chart
      id-token: write # signs the attestations
      attestations: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: build
      - name: Attest the files
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-path: build/release/*
      - name: Push the image and the chart
        id: push
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          npm run --silent release:push -- "$GITHUB_REF_NAME" "ghcr.io/$GITHUB_REPOSITORY" >>"$GITHUB_OUTPUT"
      - name: Attest the image
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.push.outputs.image }}
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true
          create-storage-record: false
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          IS_PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: >-
          gh release create "$GITHUB_REF_NAME" build/release/* --verify-tag --prerelease="$IS_PRERELEASE"
          --title "$GITHUB_REF_NAME" --notes-file build/release-notes.md
