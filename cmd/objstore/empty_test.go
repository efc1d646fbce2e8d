package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"objstore/internal/test/must"
)

func TestOnlyTheListedFlagsTakeAnEmptyValue(t *testing.T) {
	// The command of each refuses the value later, or it does no harm.
	allowed := map[string][]string{
		"server":              {"name", "join", "token-file", "forsake", "tls-cert", "tls-key"},
		"admin policy attach": {"user", "group"},
		"admin policy detach": {"user", "group"},
	}
	eachCommand(newRoot(env{}), func(c *cobra.Command, _ []string) {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			endpoint := c.Flag("endpoint")
			namesCluster := slices.Contains([]string{"endpoint", "endpoint-url", "dir"}, f.Name) && endpoint != nil &&
				strings.Contains(endpoint.Usage, "credentials come from")
			want := namesCluster || f.Name == "after" || f.Name == "accept" || slices.Contains(allowed[shortPath(c)], f.Name)
			if err := f.Value.Set(""); (err == nil) != want {
				t.Errorf("%s --%s: got %v, want it accepted: %t", c.CommandPath(), f.Name, err, want)
			}
		})
	})
}

func TestNoCommandTakesAnEmptyArgument(t *testing.T) {
	eachCommand(newRoot(env{}), func(c *cobra.Command, _ []string) {
		for _, args := range [][]string{{""}, {"", "on"}, {"a", ""}, {"a", "", "on"}} {
			if c.ValidateArgs(args) == nil {
				t.Errorf("%s takes %q", c.CommandPath(), args)
			}
		}
	})
}

func TestAnEmptyVariableDoesNotSelectTheDefault(t *testing.T) {
	url, _ := adminServer(t, nil)
	for _, c := range []struct {
		environ, line string
		refused       bool
	}{
		{"OBJSTORE_ADMIN_ENDPOINT=", "admin info", true},
		{"OBJSTORE_ADMIN_ENDPOINT=", "admin info --endpoint " + url, false},
		{"OBJSTORE_ADMIN_ENDPOINT= OBJSTORE_DIRS=" + t.TempDir(), "admin info", false},
		{"OBJSTORE_ENV_FILE=", "config --service", true},
		{"OBJSTORE_ENV_FILE=", "init", true},
		{"OBJSTORE_ENV_FILE=", "init --env-file " + filepath.Join(t.TempDir(), "absent"), false},
	} {
		// Without credentials, no request is sent.
		if _, _, errs := run(t, strings.Fields(c.environ), strings.Fields(c.line)...); strings.Contains(errs, "is empty; give") != c.refused {
			t.Errorf("%s %s: %s", c.environ, c.line, errs)
		}
	}
}

// firstStartError returns what the server's command line is refused with, and starts nothing.
func firstStartError(t *testing.T, environ []string, args ...string) error {
	c := newServer(env{environ: environ})
	must.Succeed(t, c.ParseFlags(args))
	return c.ValidateArgs(c.Flags().Args())
}

func TestAFirstStartRefusesEmptyValues(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct{ environ, flags, want string }{
		{"", "--join= --token-file=", "--join: the value is empty"},
		{"", "--token-file=", "--token-file: the value is empty"},
		{"", "--tls-cert= --tls-key= --bootstrap-expect 3", "--tls-cert: the value is empty"},
		{"", "--name= --bootstrap-expect 3", "--name: the value is empty"},
		{"OBJ_NODE_KEY_FILE=", "", "OBJ_NODE_KEY_FILE is empty"},
		{"", "", "<nil>"},
		{"", "--join= --token-file= --bootstrap-expect 3", "<nil>"},
		{"OBJ_NODE_KEY_FILE=", "--init-only", "<nil>"},
		{"OBJ_NODE_KEY_FILE=", "--existing --name= --join= --token-file= --forsake= --tls-cert= --tls-key=", "<nil>"},
	} {
		if err := firstStartError(t, strings.Fields(c.environ), append(strings.Fields(c.flags), dir)...); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s %s: got %v, want %s", c.environ, c.flags, err, c.want)
		}
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("the folder has %v: %v", files, err)
	}
}

// An unset variable without quotes leaves --exclude $UNSET --dry-run.
func TestNoFlagTakesAnotherFlagAsItsValue(t *testing.T) {
	for line, refused := range map[string]bool{"migrate --exclude --dry-run": true, "migrate --prefix --dry-run=true": true, "cp --exclude -r": true,
		"cp --ca-bundle --dryrun": true, "migrate --prefix --drafts": false, "cp --exclude -x": false, "cp --exclude ./--dry-run": false} {
		c, flags, err := newRoot(env{}).Find(strings.Fields(line))
		must.Succeed(t, err)
		if err := c.ParseFlags(flags); (err != nil) != refused {
			t.Errorf("%s: %v", line, err)
		}
	}
}
