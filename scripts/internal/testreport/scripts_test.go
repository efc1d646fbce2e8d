package main

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"objstore/internal/test/testenv"
)

// standIns copies scripts/test and scripts/soak into the current folder. Their go and make print
// their arguments, and fail if those match $FAIL. Their gotestsum runs its command, and saves $EVENTS.
const standIns = `mkdir -p scripts/internal scripts/softroce fake e2e
cp "$1/test" "$1/soak" scripts; cp "$1/internal/phases.sh" scripts/internal; cp -r "$1/../.ci" .
program() { printf '#!/bin/sh\n%s\n' "$2" >"$1"; chmod +x "$1"; }
program fake/go 'if [ "$1" = list ]; then printf "objstore/s3\nobjstore/e2e\n"; exit; fi
	echo "ran: $*"; [ -z "$FAIL" ] || ! echo "$*${OBJ_TYPO:+ENV}${AWS_PROFILE:+ENV} E2E=$E2E GOFLAGS=$GOFLAGS" | grep -qE -- "$FAIL"'
cp fake/go fake/make
program fake/id 'echo 0'
program fake/chrt 'echo "ran: chrt $*"' # the idle class would starve on a busy machine
program fake/gotestsum 'while [ "$1" != -- ]; do [ "$1" != --jsonfile ] || echo "$EVENTS" >"$2"; shift; done; shift; exec "$@"'
program scripts/go-tool 'echo gotestsum'
program scripts/test-tools true
program scripts/softroce/vm true
program scripts/test-apps-tools true
marked() { name=$1; shift; printf '//test:%s\n' "$@"; echo "func $name() {}"; }
{
	marked TestPowerLoss 'alone for a reason' power deadline
	marked TestTimeLimit quiet
	marked TestPythonPackage smoke race-nodes
	marked TestSimulated 'sim HOST' 'sim OBJECT' 'sim VERSION' 'sim REENCODE' 'sim WRITE' norace
	marked TestMoves 'sim MOVE' race-soak
	marked TestSchedules race-full-soak
	marked TestFaults race-full race-nodes-soak
	echo 'func TestUnmarked() {}'
} >e2e/a_test.go
printf 'func FuzzOne() {}\nfunc TestLong() {\n\ttestcluster.%s(t)\n}\n' Soak >e2e/b_test.go
mkdir -p s3 metadata/host
echo 'func TestA() {}' | tee s3/a_test.go >metadata/host/a_test.go
unset E2E GOFLAGS EVENTS QUICK_TIMEOUT FAIL GO RACE RACE_ALL FUZZ FUZZ_TIME SIM_SCHEDULES POWER_CUTS; PATH=$PWD/fake:$PATH
`

func TestScriptsReportEveryFailure(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the scripts dozens of times")
	}
	testenv.DependOn(t, "../../test", "../../soak", "../phases.sh", "../timed", "../../../.ci/run")
	scripts, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	const passed = `{"Action":"pass","Package":"objstore/s3","Elapsed":1}
{"Action":"pass","Package":"objstore/metadata/host","Elapsed":1}
{"Action":"skip","Package":"objstore/metadata/host","Test":"TestHost"}
`
	runsAgain := func(tests string) string {
		return regexp.QuoteMeta("-run ^("+tests+")$") + ` -skip \S+ objstore/metadata/host objstore/s3\n … PASS`
	}
	usesShort := func(declaration string) string { // in two pieces, so that scripts/test does not find it here
		return "echo '" + declaration + "() { testing." + "Short() }' >s3/b_test.go; "
	}
	quickThenRest := func(events string) string {
		return "EVENTS='" + events + "' scripts/test quick >/dev/null; scripts/test rest"
	}
	for _, c := range []struct {
		command string
		status  int
		want    string // a regular expression in which " … " matches anything
	}{
		{"scripts/test all", 0, `-run \^\(TestPower … demo-rdma … objstore/s3\n … -skip \^\(TestPowerLoss\|TestTimeLimit … -race … chrt --idle … lint … -run \^\(TestSimulated … -run \^\(TestTimeLimit … PASS`},
		{"FAIL=' lint E2E|-race -short' scripts/test all", 1, `demo-rdma … objstore-race … lint .* FAIL, in the background … FAIL: lint race\.`},
		{"FAIL=' lint E2E' scripts/test slow", 0, `sim .* ok, in the background … PASS`},
		{"FAIL=' tools E2E' scripts/test all", 1, `FAIL: tools\.`},
		{"FAIL=demo-rdma scripts/test all", 1, `objstore-race … FAIL: demo\.`},
		{"FAIL='-p 1 ' scripts/test all", 1, `demo-rdma … FAIL: alone quiet\.`},
		{"FAIL='-run ..TestSimulated' scripts/test all", 1, `-skip \^\(TestSimulated … FAIL: sim\.`},
		{"FAIL=' binary E2E' scripts/test quick", 1, `FAIL: build\.`},
		{"FAIL=ENV OBJ_TYPO=1 AWS_PROFILE=x scripts/test quick", 0, `-timeout 9m .* -short … -timeout 9m .*TestPythonPackage … PASS`},
		{"EVENTS='panic: test timed out' scripts/test quick", 1, `a test has hung … FAIL: smoke\.`},
		{"FAIL='-count=1.* -short' scripts/test quick", 0, `-count=1 .*TestPythonPackage … === summary\n.* -summary .*\n.*report.txt.\nPASS\n$`},
		{"FAIL=-short scripts/test quick", 1, `=== summary … FAIL: short\.`},
		{"FAIL='^test .* E2E=0' E2E=0 scripts/test all", 0, `PASS`},
		{"FAIL='^test .*GOFLAGS=.* -count=1' .ci/run", 1, `^ran: test\nCI took 0:\d\d\.\n$`},
		{"scripts/test rest", 2, `Run that first`},
		{quickThenRest(passed), 0, `-run \^\(TestHost\)\$ -skip \S+ objstore/metadata/host\n … PASS`},
		{quickThenRest(""), 0, runsAgain(`.*`)},
		{quickThenRest(passed + `{"Action":"skip","Package":"objstore/s3","Test":"TestA/b"}`), 0, runsAgain("TestA|TestHost")},
		{usesShort("func TestB") + quickThenRest(passed), 0, runsAgain("TestB|TestHost")},
		{"scripts/test race", 0, `-skip \^\(TestSimulated\|TestMoves\) … -run \^\(TestFaults\) … -run \^\(TestPythonPackage\)`},
		{"RACE_ALL=1 scripts/test race", 0, `-skip \^\(TestSimulated\) … -run \^\(TestSchedules\|TestFaults\) … -run \^\(TestPythonPackage\|TestFaults\)`},
		{usesShort("func seeds") + quickThenRest(passed), 0, runsAgain("TestA|TestHost")},
		{usesShort("func TestMain") + quickThenRest(passed), 0, runsAgain("TestA|TestHost|TestMain")},
		{"mkdir e2e/x; marked TestX alone >e2e/x/a_test.go; scripts/test alone", 0, `\$ ./e2e ./e2e/x\n`},
		{"EVENTS='too busy to check a time limit' scripts/soak deadlines", 1, `on an idle machine\nFAIL: deadlines\.`},
		{"FAIL='^build -race' scripts/test race demo", 1, `demo( +0:\d\d){3} +ok … FAIL: race\.`},
		{"sed -i /alone/d e2e/a_test.go; scripts/test alone", 1, `no test is marked //test:alone`},
		{`cp "$1/internal/timed" scripts/internal; program fake/gotestsum 'while [ "$1" != -exec ]; do shift; done; cd e2e; eval "$2 false"'
			scripts/test cluster`, 1, `Package\n( +0:\d\d){2}  e2e \(cluster\)\n … FAIL: cluster\.`},
		{"scripts/test rase", 2, `unknown name 'rase'; choose from: .* race`},
		{"scripts/soak", 0, `-fuzz \^FuzzOne\$ … POWER_CUTS=100 … test-fabric … -run \^\(TestLong\)\$ ./e2e\n … PASS`},
		{"FAIL='invariants.*Moves|FuzzOne' scripts/soak sim,fuzz", 1,
			`To replay.*\n  E2E=1 MOVE_SIM_SEED=\d+ .* -tags invariants .*\n  go test -run '\^FuzzOne\$' ./e2e .*\nFAIL: fuzz sim\.`},
		{"EVENTS='gathering baseline coverage: 31/34 completed' scripts/soak fuzz", 1, `FUZZ='./e2e FuzzOne' .* no new input … FAIL: fuzz\.`},
		{"EVENTS='gathering baseline coverage: 34/34 completed, now fuzzing' scripts/soak fuzz", 0, `PASS`},
		{"FUZZ=absent scripts/soak fuzz", 1, `no fuzz target matches`},
		{"SOAK_PACKAGES=absent scripts/soak cluster", 1, `no package with soak tests matches`},
		{"FUZZ_TIME=10 scripts/soak fuzz", 2, `FUZZ_TIME is '10'`},
		{"scripts/soak fuz", 2, `unknown name 'fuz'; choose from: sim fuzz`},
	} {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", standIns+c.command, "sh", scripts)
		cmd.Dir = t.TempDir()
		out, err := cmd.CombinedOutput()
		want := regexp.MustCompile(strings.ReplaceAll(c.want, " … ", "(?s:.*)"))
		if cmd.ProcessState.ExitCode() != c.status || !want.Match(out) {
			t.Errorf("%s: %v, want status %d and %s in:\n%s", c.command, err, c.status, c.want, out)
		}
	}
}
