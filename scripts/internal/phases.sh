# What scripts/test and scripts/soak share. They source this file from the repository's root, and set $results first.
#
# A run is a list of phases, each a function phase_NAME. A phase that fails does not stop the later ones, so that one
# long run reports every failure. Times are printed, and never judged.
#
# Two lists may run at once. The background one gets only the processor time that the other leaves, so its phases
# must have no time limits of their own.

export GO=${GO:-go} PATH="$PATH:/usr/sbin:/sbin"
# As in the shipped binary. Tests, binaries and linters then share one compilation, also between clones.
export CGO_ENABLED=0 GOFLAGS="${GOFLAGS:-} -trimpath -buildvcs=false -gcflags=all=-dwarf=false"
# The compiler and the linker are short-lived, and much faster if they collect no garbage. Their output is the same.
GOFLAGS+=" '-toolexec=env GOGC=off GOMEMLIMIT=3GiB'"
# Turns on the process tests, the virtual machines and the simulators (internal/test/testenv).
export E2E=1
# The caller may have exported the settings and keys of a real cluster.
unset "${!OBJ_@}" "${!AWS_@}"
# Container images often set this. Every Python process would then compile its modules again, even in emulated machines.
unset PYTHONDONTWRITEBYTECODE
trap 'exit 130' INT TERM

# check_names KNOWN NAME… exits unless every name is one of the words in KNOWN.
check_names() {
  local known=$1 name
  for name in "${@:2}"; do
    [[ $name != *" "* && " $known " == *" $name "* ]] || { echo "$0: unknown name '$name'; choose from: $known" >&2; exit 2; }
  done
}

# test_files PATTERN prints the test files that match, outside test data.
test_files() { grep -rlE --include='*_test.go' --exclude-dir={testdata,node_modules,.git} "$1" . | sort; }

# list_marked MARK [FILE…] prints the tests that have the comment //test:MARK. MARK may be several, as in 'norace|race-soak'.
list_marked() {
  local mark="^//test:($1)( |\$)" files=("${@:2}")
  [ ${#files[@]} -gt 0 ] || mapfile -t files < <(test_files "$mark")
  awk -F '[ (]' -v mark="$mark" '$0 ~ mark { found = 1 } /^func / && found { print $2; found = 0 }' "${files[@]}" </dev/null
}

# as_pattern turns the names on its input into a pattern for -run or -skip.
as_pattern() { echo "^($(paste -sd '|'))\$"; }

# marked MARK prints the pattern of the tests with a mark. It fails if there are none, which go test would not notice.
marked() {
  local names
  names=$(list_marked "$1")
  [ -n "$names" ] || { echo "$0: no test is marked //test:$1" >&2; return 1; }
  as_pattern <<<"$names"
}

# select_marked MARK sets $selection to the arguments with which go test runs only the tests with a mark.
select_marked() {
  local pattern packages
  pattern=$(marked "$1") || return
  mapfile -t packages < <(test_files "^//test:($1)( |\$)" | xargs dirname | sort -u)
  selection=(-run "$pattern" "${packages[@]}")
}

# attempt COMMAND… runs a command. If it fails, the phase goes on, but has failed.
attempt() { "$@" || failed=1; }

# with_less_gc COMMAND… trades memory for a quarter of the time of the simulators and linters. Process tests must not
# use it, because nodes would inherit the setting.
with_less_gc() { GOGC=${GOGC:-400} "$@"; }

# go_test NAME ARGUMENT… runs go test, and saves its events as NAME.json. The lint phase has vet's checks.
# It uses no cached result, unless $use_cache is set.
go_test() {
  local gotestsum count=(-count=1)
  [ -z "$use_cache" ] || count=()
  gotestsum=$(scripts/go-tool gotest.tools/gotestsum@v1.13.0) || return
  "$gotestsum" --format-hide-empty-pkg --format-icons text --hide-summary skipped --jsonfile "$results/$1.json" \
    --raw-command -- "$GO" test -json "${count[@]}" -vet=off -timeout "${TEST_TIMEOUT:-40m}" "${@:2}"
}
use_cache=

# All process tests run this one binary.
export E2E_BINARY=$PWD/bin/objstore
phase_build() {
  "$GO" mod download # gotestsum would report the download messages as errors
  rm -f "$E2E_BINARY" # no test may pass on an older one
  make --no-print-directory binary
}

# timed NAME prints the argument of go test -exec that records the time of each package for the report.
timed() { echo "'$PWD/scripts/internal/timed' '$PWD/$results/packages' $1"; }

start_run() {
  rm -rf "$results"
  mkdir -p "$results"
  SECONDS=0
}

# run_phases NAME… runs phases one after the other, and records their status and times.
run_phases() {
  local name status began TIMEFORMAT='%0R %0U %0S'
  for name; do
    printf '\n=== %s\n' "$name"
    began=$SECONDS
    set +e # in a condition, the subshell would ignore its own set -e
    { time { (set -e; failed=0; "phase_$name" 2>&3 3>&-; exit "$failed"); }; } 3>&2 2>"$results/$name.time"
    status=$?
    set -e
    echo "$name $status $began $(tail -n 1 "$results/$name.time") $lane" >>"$results/phases"
    rm "$results/$name.time"
  done
}
lane=

# run_beside 'BACKGROUND…' NAME… is run_phases for both lists at once. The output of the background comes last.
# The pipe carries nothing: unlike &, it keeps both sides in the terminal's foreground, where Ctrl-C reaches them.
run_beside() {
  local background
  read -ra background <<<"$1"
  run_when_idle "${background[@]}" >"$results/background.log" 2>&1 </dev/null | run_phases "${@:2}"
  cat "$results/background.log"
}

# run_when_idle NAME… is run_phases at the lowest priority, which this shell keeps. A process that wakes up preempts
# the idle class at once, so the timers of real nodes are not delayed.
run_when_idle() {
  local shell=$BASHPID lane=background
  chrt --idle --pid 0 "$shell" || renice -n 19 -p "$shell" || true
  run_phases "$@"
}

# end_run saves the report, and sets $failed_phases.
end_run() {
  mapfile -t failed_phases < <(awk '$2 { print $1 }' "$results/phases" | sort)
  "$GO" run ./scripts/internal/testreport "$results" >"$results/report.txt" || failed_phases+=(report)
  print_times >>"$results/report.txt"
}

# print_times prints the 25 packages that took most processor time, and all phases in the order of their start.
print_times() {
  local clock='function clock(seconds) { return sprintf("%4d:%02d", seconds / 60, seconds % 60) }'
  if [ -s "$results/packages" ]; then
    printf '\n%7s %7s  %s\n' Wall CPU Package
    awk '{ print $4 + $5, $0 }' "$results/packages" | sort -rn |
      awk "$clock"' NR <= 25 { printf "%s %s  %s (%s)\n", clock($4), clock($1), $3, $2 }'
  fi
  printf '\n%-12s %7s %7s %7s\n' Phase Start Wall CPU
  sort -s -n -k 3,3 "$results/phases" | awk -v wall="$SECONDS" "$clock"'
    { printf "%-12s %s %s %s  %s\n", $1, clock($3), clock($4), clock($5 + $6), ($2 ? "FAIL" : "ok") ($7 ? ", in the " $7 : "") }
    { cpu += $5 + $6 }
    END { printf "%-12s %7s %s %s\n", "total", "", clock(wall), clock(cpu) }'
}

# print_report prints the slowest, skipped and failed tests, and the times of packages and phases.
print_report() {
  printf '\n=== report\n'
  cat "$results/report.txt"
}

# finish prints the verdict and exits.
finish() {
  [ ${#failed_phases[@]} -gt 0 ] || { echo PASS; exit 0; }
  echo "FAIL: ${failed_phases[*]}. The output of go test is in $results/."
  exit 1
}
