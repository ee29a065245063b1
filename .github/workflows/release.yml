# A tag makes a release. A manual run is a rehearsal: it pushes to a registry on the runner, and drafts nothing.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

concurrency: release-${{ github.ref }}

defaults:
  run:
    # Naming the shell turns on pipefail.
    shell: bash

env:
  TAG: ${{ github.event_name == 'push' && github.ref_name || '' }}

jobs:
  test:
    uses: ./.github/workflows/test.yml
    with:
      linux-only: true

  # It uses no cache, so that no other run can affect the packages.
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: rust:1.95-bookworm
      # check-packages creates network namespaces.
      options: --privileged --init
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      - name: Check the versions
        run: cargo xtask release-notes ${TAG:+"$TAG"}
      - name: Install the cross tools
        run: |
          apt-get update
          apt-get install --yes binutils-aarch64-linux-gnu iproute2 python3-pip qemu-user util-linux-extra
          pip install --break-system-packages cargo-zigbuild==0.24.1 ziglang==0.14.1
          rustup target add aarch64-unknown-linux-gnu
          rustup component add llvm-tools
      - name: Update the files that the image copies
        run: apt-get install --yes ca-certificates libc6 libgcc-s1
      - run: cargo xtask dist
        env:
          OXETCD_GIT_SHA: ${{ github.sha }}
      - run: .ci/check-packages
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: packages
          if-no-files-found: error
          path: |
            target/dist/oxetcd*
            target/dist/SHA256SUMS

  publish:
    needs: [test, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    services:
      rehearsal-registry:
        image: registry:2
        ports: ["127.0.0.1:5000:5000"]
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - run: rustup toolchain install 1.95 --profile minimal
      - run: sudo apt-get update && sudo apt-get install --yes skopeo
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - run: cargo +1.95 xtask release-notes > "$RUNNER_TEMP/notes.md"
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          name: packages
          path: target/dist
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
        if: env.TAG != ''
        env:
          TOKEN: ${{ github.token }}
      - name: Push the image and the chart
        id: push
        run: cargo +1.95 xtask push "$REGISTRY/$GITHUB_REPOSITORY" | tee --append "$GITHUB_OUTPUT"
        env:
          REGISTRY: ${{ env.TAG != '' && 'ghcr.io' || '127.0.0.1:5000' }}
      - name: Attest the files
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-path: target/dist/*
      - name: Attest the image
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-name: ${{ steps.push.outputs.image }}
          subject-digest: ${{ steps.push.outputs.digest }}
      - run: gh release create "$TAG" --draft --verify-tag --notes-file "$RUNNER_TEMP/notes.md" target/dist/*
        if: env.TAG != ''
        env:
          GH_TOKEN: ${{ github.token }}
