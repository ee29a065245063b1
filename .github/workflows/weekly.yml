name: weekly

on:
  schedule:
    - cron: "43 4 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    uses: ./.github/workflows/debian.yml
    with:
      command: cargo xtask test --full
      timeout-minutes: 360

  planted-bugs:
    uses: ./.github/workflows/debian.yml
    with:
      command: cargo xtask hunt
      timeout-minutes: 300

  soak:
    uses: ./.github/workflows/debian.yml
    with:
      command: cargo xtask soak --minutes 240 --seed "$GITHUB_RUN_NUMBER"
      timeout-minutes: 330

  fuzz:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      - run: rustup toolchain install 1.95 --profile minimal
      - run: cargo +1.95 run --profile=simulator --package=fuzz -- --all --guided --seconds 120 --seed "$GITHUB_RUN_NUMBER"
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        if: failure()
        with:
          name: findings
          path: target/fuzz
