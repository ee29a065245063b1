name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v5
      - name: Check that the tag is the workspace's version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Install the cross tools
        run: |
          apt-get update
          apt-get install --yes binutils-aarch64-linux-gnu python3-pip qemu-user util-linux-extra
          pip install --break-system-packages cargo-zigbuild==0.24.1 ziglang==0.14.1
          rustup target add aarch64-unknown-linux-gnu
          rustup component add llvm-tools
      - run: cargo xtask dist
        env:
          OXETCD_GIT_SHA: ${{ github.sha }}
      - run: .ci/check-packages
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          if-no-files-found: error
          path: |
            target/dist/oxetcd*
            target/dist/SHA256SUMS

  draft:
    needs: [test, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: packages
      - run: sha256sum --check SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes oxetcd* SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
