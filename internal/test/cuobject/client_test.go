package cuobject

import (
	"bufio"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The tests with the library are in e2e/s3rdma.

func TestTheManualShowsTheConfigurationThatIsTested(t *testing.T) {
	page, err := os.ReadFile("../../../docs/clients.md")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(page), "```json\n"+cufileJSON+"```") {
		t.Errorf("clients.md does not show src/cufile.json:\n%s", cufileJSON)
	}
}

func TestAMissingLibraryIsReported(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	if _, err := Build(t.TempDir()); !errors.Is(err, errNotInstalled) {
		t.Errorf("got %v", err)
	}
}

func TestALibraryInTheCacheIsNotUsedWithoutAcceptance(t *testing.T) {
	cache := t.TempDir()
	t.Setenv("XDG_CACHE_HOME", cache)
	include := filepath.Join(cache, "objstore-e2e/apps/cuobject/targets/x86_64-linux/include")
	if err := errors.Join(os.MkdirAll(include, 0o700), os.WriteFile(include+"/cuobjclient.h", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, answer := range []string{"", "no"} {
		t.Setenv(envAccept, answer)
		if _, err := Build(t.TempDir()); !errors.Is(err, errNotAccepted) {
			t.Errorf("%s=%s: got %v", envAccept, answer, err)
		}
	}
}

func FuzzReadResult(f *testing.F) {
	f.Add("response 500 500 mtu - 1\nxresponse 200 200 - \"e\" 0\ndone rdma 3\nabc")
	f.Add("response 200 - - - 3\nabcdone http 0\n")
	f.Add("response 200 - - - 99999999999\n")
	f.Add("done rdma 0\n")
	f.Fuzz(func(t *testing.T, output string) {
		result, err := readResult(bufio.NewReader(strings.NewReader(output)))
		if err == nil && (len(result.Responses) == 0 || !strings.Contains(output, string(result.Data))) {
			t.Errorf("got %+v", result)
		}
	})
}
