# Runs a command of another workflow as root on Debian, with the tools of all test tiers.
name: debian

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      timeout-minutes:
        type: number
        required: true

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.timeout-minutes }}
    container:
      image: rust:1.95-bookworm
      # The tests create network namespaces and mounts.
      options: --privileged --init
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update && apt-get install --yes default-jdk-headless iproute2 maven python3-pip python3-venv strace
      - uses: actions/setup-node@249970729cb0ef3589644e2896645e5dc5ba9c38 # v6.5.0
        with:
          node-version: 20
      - run: rustup component add clippy rustfmt
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - uses: Swatinem/rust-cache@6323deb102c322ba6fcbdcafc7e3dddab59af2b6 # v2.9.2
        with:
          key: ${{ inputs.command }}
      - run: ${{ inputs.command }}
      # The cache would keep the folders of downloaded programs without their files, and they would count as installed.
      - run: find target -mindepth 1 -maxdepth 1 -type d ! -name debug ! -name simulator -exec rm -r {} +
