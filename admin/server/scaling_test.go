package server

import (
	"context"
	"net/http"
	"net/url"
	"reflect"
	"testing"

	"objstore/admin"
	"objstore/internal/oerr"
)

// fakeScaler records the last request.
type fakeScaler struct {
	fakeNode
	req admin.LayoutRequest
}

func (f *fakeScaler) RebalancePlan(_ context.Context, drain admin.Selection) (admin.RebalancePlan, error) {
	f.req = admin.LayoutRequest{Selection: drain}
	return admin.RebalancePlan{Refusal: "no room"}, nil
}

func (f *fakeScaler) ChangeLayout(_ context.Context, req admin.LayoutRequest) (admin.LayoutChange, error) {
	f.req = req
	return admin.LayoutChange{Summary: "done"}, f.err
}

func TestLayoutRequestsReachTheNodeUnchanged(t *testing.T) {
	f := &fakeScaler{}
	_, c := serve(t, f)
	want := admin.LayoutRequest{Op: admin.LayoutRemove, Selection: admin.Selection{Nodes: []string{"n1", "a b&c"}, Drives: []uint32{4, 1 << 31}},
		AllNodes: true, AbandonShards: true, Profile: "4+2"}
	if change, err := c.ChangeLayout(t.Context(), want); err != nil || change.Summary != "done" || !reflect.DeepEqual(f.req, want) {
		t.Errorf("the node got %+v and answered %+v, %v", f.req, change, err)
	}
	if plan, err := c.RebalancePlan(t.Context(), want.Selection); err != nil || plan.Refusal != "no room" || !reflect.DeepEqual(f.req.Selection, want.Selection) {
		t.Errorf("the node got %+v and answered %+v, %v", f.req, plan, err)
	}
	f.err = oerr.Errorf("test", oerr.PreconditionFailed, "unsafe")
	if _, err := c.ChangeLayout(t.Context(), want); !oerr.Is(err, oerr.PreconditionFailed) {
		t.Errorf("a refusal arrived as %v", err)
	}
}

func TestScalingRoutesNeedTheRootCredential(t *testing.T) {
	s, _ := serve(t, &fakeScaler{})
	stranger, err := admin.NewClient([]string{s.URL}, "other", "secret", "us-east-1")
	if err != nil {
		t.Fatal(err)
	}
	var errs [4]error
	_, errs[0] = stranger.Rebalance(t.Context())
	_, errs[1] = stranger.RebalancePlan(t.Context(), admin.Selection{})
	_, errs[2] = stranger.Profiles(t.Context())
	_, errs[3] = stranger.ChangeLayout(t.Context(), admin.LayoutRequest{Op: admin.LayoutPause})
	for i, err := range errs {
		if !oerr.Is(err, oerr.PermissionDenied) {
			t.Errorf("call %d: got %v", i, err)
		}
	}
}

// queryCatcher saves the query of a request, and sends nothing.
type queryCatcher struct{ query *url.Values }

func (c queryCatcher) RoundTrip(r *http.Request) (*http.Response, error) {
	*c.query = r.URL.Query()
	return nil, http.ErrServerClosed
}

func FuzzLayoutRequest(f *testing.F) {
	f.Add("op=drain&nodes=n1,,n2&drives=3,4")
	f.Add("op=set-profile&profile=4%2B2&all=true&abandon-shards=true")
	f.Add("drives=4294967296")
	f.Fuzz(func(t *testing.T, raw string) {
		q, _ := url.ParseQuery(raw)
		req, err := parseLayoutRequest(q)
		if err != nil {
			return
		}
		_, _ = admin.NewTransportClient(queryCatcher{&q}, "http://node", "root", "secret", "us-east-1").ChangeLayout(t.Context(), req)
		if again, err := parseLayoutRequest(q); err != nil || !reflect.DeepEqual(again, req) {
			t.Errorf("%+v came back as %+v, %v", req, again, err)
		}
	})
}
