package node

import (
	"flag"
	"log/slog"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"objstore/admin"
	"objstore/admin/metrics"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/medianclock"
	"objstore/internal/config"
	"objstore/internal/fabric"
	"objstore/internal/ident"
	"objstore/internal/test/testdoc"
	"objstore/keys/kms"
	"objstore/node/internal/control/auditlog"
	"objstore/node/internal/health/backlog"
	"objstore/node/internal/health/clockwatch"
	"objstore/node/internal/health/outlier"
	"objstore/node/internal/keys/certrenew"
	"objstore/node/internal/keys/masterkey"
	"objstore/node/internal/network/rdmasetup"
	"objstore/node/internal/network/transport"
	"objstore/object"
	"objstore/repair"
	"objstore/shard/rdma"
)

var update = flag.Bool("update", false, "rewrite docs/metrics.md")

// metricSections maps the sections of docs/metrics.md to the names in them. The first match wins.
var metricSections = []struct{ name, prefixes string }{
	{"s3-rdma", "s3_rdma"}, {"textfile", "pfc_check"}, {"fabric", "pfc"}, {"rdma", "rdma"}, {"requests", "s3|shard|audit"},
	{"cluster", "cluster|kms|node|clock"}, {"drives", "drive"}, {"metadata", "meta"}, {"repair", "repair"}, {"buckets", "bucket|lifecycle"},
	{"backlogs", "backlog"},
}

//test:generate
func TestTheMetricsPageIsCurrent(t *testing.T) {
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(everyMetric(t)))
	must(t, err)
	sections := map[string][]string{}
	for name, f := range families {
		if f.GetHelp() == "Events of the RDMA transport." {
			t.Errorf("%s needs a description in admin/rdma.go", name)
		}
		var labels []string
		for _, l := range f.GetMetric()[0].GetLabel() {
			labels = append(labels, l.GetName())
		}
		slices.Sort(labels)
		line := strings.Replace("- `"+name+"{"+strings.Join(labels, ",")+"}`", "{}", "", 1)
		implied := "gauge"
		if strings.HasSuffix(name, "_total") {
			implied = "counter"
		}
		if kind := strings.ToLower(f.GetType().String()); kind != implied {
			line += " (" + kind + ")"
		}
		section := sectionOf(t, name)
		sections[section] = append(sections[section], line+": "+f.GetHelp()+"\n")
	}
	for _, s := range metricSections {
		slices.Sort(sections[s.name])
		testdoc.Section{Page: "../docs/metrics.md", Name: s.name, Command: "make generate"}.
			Check(t, strings.Join(sections[s.name], ""), *update)
	}
}

func sectionOf(t *testing.T, metric string) string {
	for _, s := range metricSections {
		if regexp.MustCompile("^objstore_(" + s.prefixes + ")_").MatchString(metric) {
			return s.name
		}
	}
	t.Fatalf("%s belongs to no section", metric)
	return ""
}

// everyMetric returns, in the text format, the metrics of a node on which everything has happened
// once, and those that pfc-check writes to a file.
func everyMetric(t *testing.T) string {
	registry := &listingRegistry{Registry: prometheus.NewRegistry()}
	m, err := metrics.New(registry, false)
	must(t, err)
	declareSeries(m)
	m.Fallback("a", 1)
	m.ConnectionRefused("a")
	m.Event("a")
	must(t, everySource().Register(registry))
	registry.MustRegister(cacheCollectors(filled[func() object.CacheStats]())...)
	must(t, registry.Register(newLifecycleCollector(filled[func() repair.LifecycleStats](), bucketLabel(config.Default()))))
	must(t, registry.Register(transport.LinkCollector(func() []transport.Link { return nil })))
	must(t, registry.Register(outlier.Collector(filled[func() []outlier.Slow]())))
	must(t, registry.Register(backlog.Collector(filled[func() backlog.Stats]())))
	registry.MustRegister(clockwatch.New(clockwatch.Config{Clock: medianclock.New(1, medianclock.System),
		Peers: func() []ident.Node { return nil }, View: func() *cluster.View { return new(cluster.View) }}).Collector())
	registry.MustRegister(masterkey.New(masterkey.Deps{Keyring: kms.NewKeyring(nil, nil)}).Collectors()...)
	audit, err := auditlog.Open("", "n1", slog.New(slog.DiscardHandler))
	must(t, err)
	defer audit.Close()
	for _, c := range append(audit.Collectors(), certrenew.New(certrenew.Config{Credentials: newCredentials(t)}).Collectors()...) {
		must(t, registry.Register(c))
	}

	families, err := registry.Gather()
	must(t, err)
	var text strings.Builder
	for _, f := range families {
		_, err := expfmt.MetricFamilyToText(&text, f)
		must(t, err)
	}
	for _, name := range registry.described {
		if !strings.Contains(text.String(), "# TYPE "+name+" ") {
			t.Errorf("%s has no series yet: make everyMetric count it once", name)
		}
	}
	must(t, (&fabric.Report{Results: []fabric.Result{{}}}).WritePrometheus(&text))
	return text.String()
}

// listingRegistry notes the names that collectors declare. Gather omits a vector without series.
type listingRegistry struct {
	*prometheus.Registry
	described []string
}

func (r *listingRegistry) Register(c prometheus.Collector) error {
	descs := make(chan *prometheus.Desc)
	go func() {
		c.Describe(descs)
		close(descs)
	}()
	for d := range descs {
		r.described = append(r.described, regexp.MustCompile(`objstore_\w+`).FindString(d.String()))
	}
	return r.Registry.Register(c)
}

// everySource fills in all sources. Only names that come from data need to be given here.
func everySource() metrics.Sources {
	s := filled[metrics.Sources]()
	between, _ := s.RDMA()
	between.Rails[0].Counters = rdmasetup.RailInfo(rdma.RailStats{}, 0).Counters
	s.RDMA = func() (admin.RDMAInfo, bool) { return between, true }
	counters := s.Fabric()
	counters.Counts = func(yield func(fabric.Count, uint64)) {
		for _, k := range fabric.Kinds() {
			yield(fabric.Count{Metric: k.Metric}, 1)
		}
	}
	s.Fabric = func() metrics.FabricStats { return counters }
	return s
}

// filled returns a T in which nothing exported is zero or empty, so that new fields are covered.
func filled[T any]() T { return filledValue(reflect.TypeFor[T]()).Interface().(T) }

func filledValue(typ reflect.Type) reflect.Value {
	v := reflect.New(typ).Elem()
	switch typ.Kind() {
	case reflect.Struct:
		for i := range typ.NumField() {
			if typ.Field(i).IsExported() {
				v.Field(i).Set(filledValue(typ.Field(i).Type))
			}
		}
	case reflect.Pointer:
		v.Set(filledValue(typ.Elem()).Addr())
	case reflect.Array: // An ID stays zero.
	case reflect.Slice:
		v.Set(reflect.Append(v, filledValue(typ.Elem())))
	case reflect.Map:
		v.Set(reflect.MakeMap(typ))
		v.SetMapIndex(filledValue(typ.Key()), filledValue(typ.Elem()))
	case reflect.Func:
		v.Set(reflect.MakeFunc(typ, func([]reflect.Value) (results []reflect.Value) {
			for i := range typ.NumOut() {
				results = append(results, filledValue(typ.Out(i)))
			}
			return results
		}))
	case reflect.String:
		v.SetString("a")
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(1).Convert(typ))
	}
	return v
}

func newCredentials(t *testing.T) *pki.Credentials {
	ca, err := pki.NewCA(ident.New(), time.Now())
	must(t, err)
	key, csr, err := pki.NewKey()
	must(t, err)
	cert, err := pki.IssueNode(ca, 1, csr, time.Now())
	must(t, err)
	credentials, err := pki.NewCredentials(ca.Cluster, 1, ca.Cert.Raw, cert, key, pki.NewSealKey(), nil)
	must(t, err)
	return credentials
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
