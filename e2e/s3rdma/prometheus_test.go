package s3rdma

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
)

// prometheusAddr is in the test's own network namespace.
const prometheusAddr = "127.0.0.1:9090"

// startPrometheus runs Prometheus with the shipped rules and the documented configuration, at shorter intervals.
// It also scrapes textfile, as node_exporter would serve it.
func (c *cluster) startPrometheus(program, textfile string) {
	t := c.t
	t.Helper()
	dir := t.TempDir()
	must.Succeed(t, os.CopyFS(dir, os.DirFS("../../deploy/prometheus")))
	exporter := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, textfile) }))
	t.Cleanup(exporter.Close)

	_, config, _ := strings.Cut(string(must.ReadFile(t, "../../docs/operations/running.md")), "```yaml\n")
	config, _, _ = strings.Cut(config, "```")
	config = regexp.MustCompile(`(?m)^   `).ReplaceAllString(config, "")
	config = strings.NewReplacer("15s", "1s", ", n4.example.net:9001", "", // this cluster has three nodes
		"n1.example.net", c.nodes[0].addr, "n2.example.net", c.nodes[1].addr, "n3.example.net", c.nodes[2].addr).Replace(config)
	config += fmt.Sprintf(`  - {job_name: node, static_configs: [targets: [%q]]}
global: {scrape_interval: 1s, evaluation_interval: 1s}
`, exporter.Listener.Addr())
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "prometheus.yml"), []byte(config), 0o600))

	cmd := exec.Command(program, "--web.listen-address", prometheusAddr)
	cmd.Dir = dir
	startProcess(t, cmd)
}

// askPrometheus calls Prometheus's HTTP API and returns the response's data.
func askPrometheus[T any](path string, form url.Values) (T, error) {
	var response struct{ Data T }
	client := http.Client{Timeout: patience.Limit}
	r, err := client.Get("http://" + prometheusAddr + "/api/v1/" + path + "?" + form.Encode())
	if err != nil {
		return response.Data, err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return response.Data, err
	}
	if r.StatusCode != http.StatusOK {
		return response.Data, fmt.Errorf("%s %v: %s", path, form, body)
	}
	err = json.Unmarshal(body, &response)
	return response.Data, err
}

type promLabels = map[string]string

type promSample struct {
	Metric promLabels
	Value  [2]any // the time, and the value as a string
}

func evaluate(query string) ([]promSample, error) {
	data, err := askPrometheus[struct{ Result []promSample }]("query", url.Values{"query": {query}})
	return data.Result, err
}

// seriesOf returns the series that have matched a selector at any time.
func seriesOf(selector string) ([]promLabels, error) {
	return askPrometheus[[]promLabels]("series", url.Values{"match[]": {selector}})
}

type alertRule struct {
	Name, Query, Health, LastError string
	Annotations                    struct{ Summary string }
}

type ruleGroup struct {
	File  string
	Rules []alertRule
}

func loadedRules() ([]ruleGroup, error) {
	data, err := askPrometheus[struct{ Groups []ruleGroup }]("rules", nil)
	return data.Groups, err
}
