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
    env:
      CCACHE_MAXSIZE: 2G  # or the saved cache would grow with each commit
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
      # A cache cannot be overwritten, so each commit saves its own, and starts from the newest.
      # The nightly jobs find the one that the commit's push has saved.
      - uses: actions/cache@cdf6c1fa76f9f475f3d7449005a359c84ca0f306  # v5.0.3
        with:
          path: |
            ~/.cache/ccache
            ~/.cache/coppice/clang-tidy
          key: build-ci-${{ github.sha }}
          restore-keys: build-ci-
      - if: github.event_name != 'schedule'
        run: .ci/run
      - if: github.event_name == 'schedule'
        uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476  # v3.0.0
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
          generate-run-shell: false
          post-cleanup: none
      - name: Install the clients' toolchains
        if: matrix.part == 'consumers'
        run: |
          apt-get install -y --no-install-recommends default-jdk-headless maven
          micromamba create --yes --prefix /opt/clients --override-channels --channel conda-forge go-nocgo rust nodejs
          for tool in go cargo rustc node npm; do ln -s "/opt/clients/bin/$tool" /usr/local/bin/; done
      - name: Let the suites create cgroups
        if: github.event_name == 'schedule'
        # A cgroup that has processes cannot pass controllers to its children.
        run: |
          cd /sys/fs/cgroup
          mkdir job
          xargs -n 1 <cgroup.procs >job/cgroup.procs || true
          echo '+cpu +memory +pids' >cgroup.subtree_control
          echo TEST_CGROUP=/sys/fs/cgroup >>"$GITHUB_ENV"
      - if: github.event_name == 'schedule'
        run: |
          deploy/setup.sh --all
          .ci/run --strict ${{ matrix.part != 'ci' && format('--all --only {0}', matrix.part) || '' }}
      - if: failure()
        uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f  # v7.0.0
        with:
          name: test-logs-${{ matrix.part }}
          path: build/test-logs
