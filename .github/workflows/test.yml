# Pushes and pull requests run the gate. The weekly run and manual runs add every suite.
name: Test

on:
  push:
    branches: ["**"]
  pull_request:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: test-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  BUILD_COMMIT: ${{ github.sha }}

jobs:
  # As a new user runs it: no root, no cache and no additional programs.
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - run: PATH="$HOME/.cargo/bin:/usr/bin:/bin" cargo test --locked

  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    env:
      FULL: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build the last release.
          fetch-depth: 0
          persist-credentials: false
      - name: Free disk space
        if: runner.environment == 'github-hosted'
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - uses: ./.github/actions/rust
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - name: Install Maven
        run: |
          mvn --batch-mode --quiet dependency:unpack -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin \
            "-DoutputDirectory=$RUNNER_TEMP" "-DmarkersDirectory=$RUNNER_TEMP"
          echo "$RUNNER_TEMP/apache-maven-3.10.3/bin" >>"$GITHUB_PATH"
        working-directory: ${{ runner.temp }}
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cache/hypercache-ci
            ~/.cargo/registry
          key: ci-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.ci/*') }}
          restore-keys: ci-${{ runner.arch }}-
      - name: Run .ci/run
        run: |
          run=(sudo env "PATH=$PATH" "HOME=$HOME" "JAVA_HOME=$JAVA_HOME" "BUILD_COMMIT=$BUILD_COMMIT" .ci/run)
          "${run[@]}"
          if [ "$FULL" = true ]; then "${run[@]}" --full; fi
      - name: Make the files that root created readable for the cache
        run: sudo chown -R "$(id -u):$(id -g)" ~/.cache/hypercache-ci ~/.cargo .
