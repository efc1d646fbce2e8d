package s3rdma

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/notification"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testenv"
	"objstore/metadata/host"
)

func TestDashboardAndAlertsUseMetricsThatExist(t *testing.T) {
	needDevice(t)
	prometheus := testenv.AppTool(t, "prometheus/bin/prometheus")
	fabric := newFaultyFabric(t)
	c := start(t, 3, envBinary+"="+fabric.program,
		"OBJ_RDMA_INTERNODE=unchecked", "OBJ_RDMA_TRAFFIC_CLASS=104", "OBJ_RDMA_POOL_BYTES=128MiB")
	c.startPrometheus(prometheus, fabric.watch())
	panels := readDashboard(t)

	const size = 4 << 20
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	api, err := admin.NewClient([]string{c.nodes[0].admin()}, c.accessKey, c.secretKey, "us-east-1")
	must.Succeed(t, err)
	c.poll("a quota", func() error { return api.SetQuota(t.Context(), "bucket", 4*size) })
	c.notifyWebhook(api, "bucket")

	// No object has been written or read yet, so a series that appears only with its first event is missing.
	c.poll("the series of all queries", func() error {
		fabric.worsen()
		if err := checkRules(); err != nil {
			return err
		}
		return eachQuery(panels, func(q panelQuery) error { return checkSelectors(q.Expr, q.LegendFormat, true) })
	})

	c.poll("a sample of every node before the traffic", func() error {
		return checkValues([]panel{{"nodes", []panelQuery{{Expr: "count(objstore_cluster_info)"}}}}, map[string]float64{"nodes": 3})
	})
	// Operators have copied ObjstoreClockOff, which fires when its series appears, whatever the value.
	if zeros, err := evaluate("objstore_cluster_events_total" + clockEvent() + " == 0"); err != nil || len(zeros) > 0 {
		t.Errorf("the clock's event is exported before it happens: %v, %v", zeros, err)
	}
	(&railCluster{cluster: c}).waitRails(1)
	buffer := c.buffer(cl, size)
	c.poll("a PUT", func() error {
		_, err := cl.Put(t.Context(), "bucket", "key", buffer, size)
		return err
	})
	c.poll("the dashboard's values", func() error {
		if _, err := cl.Get(t.Context(), "bucket", "key", buffer, 0, 0); err != nil {
			return err
		}
		info, err := api.Info(t.Context())
		if err != nil || info.Usable == nil {
			return errors.Join(errors.New("the usable space is unknown"), err)
		}
		const labeledAlike = "count(max by (bucket) (objstore_bucket_requests_total) and on (bucket) objstore_bucket_bytes)"
		if err := checkValues(append(panels, panel{"traffic", []panelQuery{{Expr: labeledAlike}}}), map[string]float64{
			"Nodes down": 0, "Nodes not scraped": 0, "Buckets": 1, "Objects": 1, "Object data": size, "Quota used": 0.25,
			"RDMA share of bytes": 1, "Usable space": float64(info.Usable.Bytes), "traffic": 1,
		}); err != nil {
			return err
		}
		return eachQuery(panels, checkResult)
	})
}

// notifyWebhook gives a bucket a backlog, which has series whether or not its events arrive.
func (c *cluster) notifyWebhook(api *admin.Client, bucket string) {
	hook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	c.t.Cleanup(hook.Close)
	target, err := api.AddTarget(c.t.Context(), "hook", admin.TargetRequest{Kind: "webhook", URL: hook.URL, NoCheck: true})
	c.check(err)
	stock, err := minio.New(strings.TrimPrefix(c.nodes[0].url(), "http://"), &minio.Options{Creds: credentials.NewStaticV4(c.accessKey, c.secretKey, "")})
	c.check(err)
	rule := notification.QueueConfig{Queue: target.ARN, Config: notification.Config{Events: []notification.EventType{notification.ObjectRemovedAll}}}
	c.check(stock.SetBucketNotification(c.t.Context(), bucket, notification.Configuration{QueueConfigs: []notification.QueueConfig{rule}}))
}

// clockEvent matches the event of a wrong clock. No node of a healthy cluster has that series.
func clockEvent() string { return fmt.Sprintf(`{event="raft_%s"}`, host.EventClock) }

type panelQuery struct{ Expr, LegendFormat string }

type panel struct {
	Title   string
	Targets []panelQuery
}

// readDashboard returns the panels with Grafana's variables replaced. The variables' own queries become panels too.
func readDashboard(t *testing.T) []panel {
	t.Helper()
	var dashboard struct {
		Panels     []panel
		Templating struct {
			List []struct{ Name, Type, Query string }
		}
	}
	variables := strings.NewReplacer("$job", "objstore", "$instance", ".+", "$__rate_interval", "5m", "$__range", "1h")
	must.Succeed(t, json.Unmarshal([]byte(variables.Replace(string(must.ReadFile(t, "../../deploy/grafana/objstore.json")))), &dashboard))
	for _, v := range dashboard.Templating.List {
		if v.Type == "query" {
			query := regexp.MustCompile(`^label_values\((.*), (\w+)\)$`).ReplaceAllString(v.Query, "count by ($2) ($1)")
			dashboard.Panels = append(dashboard.Panels, panel{"variable " + v.Name, []panelQuery{{Expr: query}}})
		}
	}
	return dashboard.Panels
}

func eachQuery(panels []panel, check func(panelQuery) error) error {
	for _, p := range panels {
		for _, q := range p.Targets {
			if err := check(q); err != nil {
				return fmt.Errorf("%s: %w", p.Title, err)
			}
		}
	}
	return nil
}

// checkRules checks that Prometheus has loaded every file of rules, evaluates them, and has their series.
func checkRules() error {
	groups, err := loadedRules()
	if err != nil {
		return err
	}
	files, err := filepath.Glob("../../deploy/prometheus/*.yml")
	if err != nil {
		return err
	}
	for _, file := range files {
		if !slices.ContainsFunc(groups, func(g ruleGroup) bool { return filepath.Base(g.File) == filepath.Base(file) }) {
			return fmt.Errorf("%s is not loaded", file)
		}
	}
	for _, g := range groups {
		// The fabric's rules list the counters of all drivers and the checks of all pfc-check commands, which no one host
		// has. Tests in admin and internal/fabric compare those lists with the code.
		everyAlternative := filepath.Base(g.File) != "pfc-check.rules.yml"
		for _, r := range g.Rules {
			if r.Health != "ok" {
				return fmt.Errorf("%s is %s: %s", r.Name, r.Health, r.LastError)
			}
			if err := checkSelectors(strings.ReplaceAll(r.Query, clockEvent(), ""), r.Annotations.Summary, everyAlternative); err != nil {
				return fmt.Errorf("%s: %w", r.Name, err)
			}
		}
	}
	return nil
}

var (
	labelList     = regexp.MustCompile(`\b(?:by|without|on|ignoring|group_left|group_right) ?\(([^)]*)\)`)
	nameInQuery   = regexp.MustCompile(`\b[a-zA-Z_]\w*(?:\{[^}]*\}|\s*\()?`)
	alternatives  = regexp.MustCompile(`=~"(\w+(?:\|\w+)+)"`)
	templateLabel = regexp.MustCompile(`(?:\{\{|\$labels\.)(\w+)`)
)

// checkSelectors checks that each selector in a query matches a series, and that these series have the labels which the
// query groups by and which its legend or summary prints. With everyAlternative, =~"a|b" must match both a and b.
func checkSelectors(query, template string, everyAlternative bool) error {
	selectors := selectorsIn(query)
	if len(selectors) == 0 {
		return fmt.Errorf("found no selector in %s", query)
	}
	for _, selector := range selectors {
		if list := alternatives.FindStringSubmatch(selector); list != nil && everyAlternative {
			for value := range strings.SplitSeq(list[1], "|") {
				selectors = append(selectors, strings.Replace(selector, list[1], value, 1))
			}
		}
	}
	var all []promLabels
	for _, selector := range selectors {
		series, err := seriesOf(selector)
		if err != nil {
			return err
		}
		if len(series) == 0 {
			return fmt.Errorf("no series matches %s", selector)
		}
		all = append(all, series...)
	}
	return checkLabels(all, slices.Concat(labelList.FindAllStringSubmatch(query, -1), templateLabel.FindAllStringSubmatch(template, -1)))
}

// selectorsIn returns every name in a query, with its matchers, that is not a function, an operator or a label.
func selectorsIn(query string) []string {
	return slices.DeleteFunc(nameInQuery.FindAllString(labelList.ReplaceAllString(query, ""), -1), func(name string) bool {
		return strings.HasSuffix(name, "(") || slices.Contains([]string{"and", "or", "unless", "offset", "bool"}, name)
	})
}

// checkLabels checks that some series has each label in the first group of the matches.
func checkLabels(series []promLabels, matches [][]string) error {
	for _, match := range matches {
		for _, label := range strings.Fields(strings.ReplaceAll(match[1], ",", " ")) {
			if !slices.ContainsFunc(series, func(s promLabels) bool { return s[label] != "" }) {
				return fmt.Errorf("no series has the label %s", label)
			}
		}
	}
	return nil
}

// checkResult checks that a query returns series with the labels of its legend. It includes zeros that the query hides.
func checkResult(q panelQuery) error {
	samples, err := evaluate(strings.ReplaceAll(q.Expr, " > 0", " >= 0"))
	if err != nil {
		return err
	}
	if len(samples) == 0 {
		return fmt.Errorf("%s returns nothing", q.Expr)
	}
	var series []promLabels
	for _, s := range samples {
		series = append(series, s.Metric)
	}
	return checkLabels(series, templateLabel.FindAllStringSubmatch(q.LegendFormat, -1))
}

// checkValues checks that the panels with these titles show one value per query, within 10% of the wanted one.
func checkValues(panels []panel, want map[string]float64) error {
	var problems []error
	for title, value := range want {
		i := slices.IndexFunc(panels, func(p panel) bool { return p.Title == title })
		if i < 0 {
			return fmt.Errorf("no panel has the title %s", title)
		}
		problems = append(problems, eachQuery(panels[i:i+1], func(q panelQuery) error {
			samples, err := evaluate(q.Expr)
			if err != nil {
				return err
			}
			if len(samples) == 1 {
				if got, err := strconv.ParseFloat(fmt.Sprint(samples[0].Value[1]), 64); err == nil && got >= 0.9*value && got <= 1.1*value {
					return nil
				}
			}
			return fmt.Errorf("got %v, want %g", samples, value)
		}))
	}
	return errors.Join(problems...)
}
