package server

import (
	"context"
	"net/http"
	"testing"

	"objstore/internal/fabric"
)

func TestAQuestionOfPFCCheckReachesTheNodeAsItWasPut(t *testing.T) {
	f := &fakeNode{}
	srv, c := serve(t, f)
	q := fabric.Question{Session: "s&1", Number: 7, Op: "host", Body: []byte(`{"lldp_ns":1,"x":"ü&/?"}`)}
	a, err := c.Check(context.Background(), 3, q)
	if err != nil || !a.Done || string(f.asked.Body) != string(q.Body) || f.of != 3 || f.asked.Session != q.Session || f.asked.Number != 7 || f.asked.Op != "host" {
		t.Errorf("%+v, %v: the node was asked %+v of node %d", a, err, f.asked, f.of)
	}
	for _, query := range []string{"node=0&number=1&op=host", "node=x&number=1", "node=1&number=-1", "body=%7B&node=1&number=1"} {
		if status := statusFor(t, srv, "POST", "/v1/pfc-check?"+query); status != http.StatusBadRequest {
			t.Errorf("%s: status %d, want 400", query, status)
		}
	}
}
