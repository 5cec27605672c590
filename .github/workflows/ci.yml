name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # A job may take six hours, which is too short for --all. So at night each extra step gets a job.
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1  # v7.0.1
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: |
          extra=
          if [ "$GITHUB_EVENT_NAME" = schedule ]; then
            extra=$(deploy/test.sh --extra --list | awk '{ printf ", \"%s\"", $1 }')
          fi
          echo "parts=[\"ci\"$extra]" >>"$GITHUB_OUTPUT"

  test:
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.plan.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.part == 'ci' && 90 || 150 }}
    container:
      image: debian:12
      # Suites that create namespaces, mounts or cgroups are skipped without privileges.
      options: --init --privileged
    steps:
      - name: Install git
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1  # v7.0.1
        with:
          fetch-depth: 0  # the upgrade tests build earlier releases
          persist-credentials: false
      - if: matrix.part == 'ci'
        run: .ci/run
      - if: matrix.part != 'ci'
        run: .ci/run --all --only ${{ matrix.part }}
      - if: failure()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f  # v7.0.0
        with:
          name: test-logs-${{ matrix.part }}
          path: build/test-logs
