package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// The test follows docs/go-client.md in a new module: it saves the Go blocks, runs the shell blocks, and compares their
// output with the text blocks.
func TestGoClientPageWorksInAnotherModule(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	page := must.ReadFile(t, "../docs/go-client.md")
	checkout, err := filepath.Abs("..")
	must.Succeed(t, err)
	parent := t.TempDir()
	module := filepath.Join(parent, "hello")
	must.Succeed(t, os.Symlink(checkout, filepath.Join(parent, "objstore")))
	must.Succeed(t, os.Mkdir(module, 0o700))

	c := startCluster(t, options{args: []string{"--nodes", "1"}})
	env := append(testcluster.Environ(), "GOWORK=off", "CGO_ENABLED=0",
		"AWS_ENDPOINT_URL="+c.Nodes[0].S3, "AWS_ACCESS_KEY_ID="+c.AccessKey, "AWS_SECRET_ACCESS_KEY="+c.SecretKey)

	var output []byte
	compared := 0
	blocks := regexp.MustCompile("(?s)(?:`([\\w/.]+)`:\n\n)?```(\\w+)\n(.*?)```")
	for _, block := range blocks.FindAllStringSubmatch(string(page), -1) {
		switch file, language, text := filepath.Join(module, block[1]), block[2], block[3]; language {
		case "go":
			must.Succeed(t, os.MkdirAll(filepath.Dir(file), 0o700))
			must.Succeed(t, os.WriteFile(file, []byte(text), 0o600))
		case "sh":
			script := regexp.MustCompile(`http://\S+`).ReplaceAllLiteralString(text, c.Nodes[0].Admin)
			var stderr bytes.Buffer
			cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
			cmd.Dir = module
			cmd.Env = env
			cmd.Stderr = &stderr
			if output, err = cmd.Output(); err != nil {
				t.Fatalf("%s%v\n%s", script, err, &stderr)
			}
		case "text":
			compared++
			if got := strings.Replace(string(output), "RDMA: true", "RDMA: false", 1); got != text { // this host may have an adapter
				t.Errorf("the program printed:\n%sthe page says:\n%s", output, text)
			}
		default:
			t.Fatalf("the page has a block in %s, which this test cannot follow", language)
		}
	}
	if compared != 2 {
		t.Errorf("compared the output of %d programs, want 2", compared)
	}
}
