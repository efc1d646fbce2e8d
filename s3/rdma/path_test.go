package rdma

import (
	"net/http"
	"testing"
)

func parsePathHeaders(values map[string]string) PathOptions {
	h := http.Header{}
	for name, value := range values {
		h.Set(name, value)
	}
	return ParsePathOptions(h)
}

func TestPathOptionsHaveTheDocumentedHeaders(t *testing.T) {
	got := parsePathHeaders(map[string]string{"x-amz-rdma-traffic-class": "106", "x-amz-rdma-service-level": "3", "x-amz-rdma-grh": "1",
		"x-amz-rdma-other-ports": "2"})
	if want := (PathOptions{TrafficClass: 106, ServiceLevel: 3, GRH: true, OtherPorts: 2}); got != want {
		t.Errorf("read %+v, expected %+v", got, want)
	}
}

func FuzzPathOptions(f *testing.F) {
	f.Add("106", "3", "1")
	f.Add("256", "16", "yes")
	f.Fuzz(func(t *testing.T, class, level, grh string) {
		p := parsePathHeaders(map[string]string{headerTrafficClass: class, headerServiceLevel: level, headerGRH: grh})
		if again := parsePathHeaders(p.Headers()); again != p || p.ServiceLevel > 15 {
			t.Errorf("read %+v, then %+v", p, again)
		}
	})
}
