package table

import (
	"strings"
	"testing"
	"time"

	"objstore/admin"
)

func TestTopRequestsTable(t *testing.T) {
	slow := admin.SlowRequest{ID: "0123456789ABCDEF", Started: time.Unix(3600, 0), Node: "n1", Operation: "PutObject", Status: 200, User: "ann",
		Client: "192.0.2.1", Bucket: "photos", Key: "a\tb\n\x1b[2J", Bytes: 2048, Seconds: 19, ClientSeconds: 18.5, ClusterSeconds: 0.5}
	hidden := slow
	hidden.Key, hidden.KeyHidden = "", true
	top := admin.TopRequests{BusiestSeconds: 60, SlowestSeconds: 900, Slowest: []admin.SlowRequest{slow, hidden},
		Users:            admin.Busiest{Entries: []admin.Load{{Name: "ann", Requests: 90, SentBytes: 120 << 20, RDMABytes: 60 << 20}}},
		AnonymousClients: admin.Busiest{MaxErrorRequests: 30, MaxErrorBytes: 600},
		Missing:          []admin.MissingNode{{Node: 3, Name: "n3", Error: "no answer within 1s"}}}
	const want = `The busiest in the last 60 seconds:

USER  REQUESTS/S  RECEIVED  SENT       BY RDMA    COPIED
ann   1.50        -         2.0 MiB/s  1.0 MiB/s  -

ANONYMOUS CLIENT  REQUESTS/S  RECEIVED  SENT  BY RDMA  COPIED
There were too many to count exactly. Each may lack up to 0.50 requests/s and 10 B/s.

The slowest requests in the last 15 minutes:

START (UTC)  REQUEST ID        NODE  TOOK    SLOT    CLIENT  CLUSTER   STATUS  SIZE     USER  ADDRESS    REQUEST
01:00:00     0123456789ABCDEF  n1    19.0 s  0.0 ms  18.5 s  500.0 ms  200     2.0 KiB  ann   192.0.2.1  PutObject photos/a\u0009b\u000a\u001b[2J
01:00:00     0123456789ABCDEF  n1    19.0 s  0.0 ms  18.5 s  500.0 ms  200     2.0 KiB  ann   192.0.2.1  PutObject photos (name hidden)
To see an object's name, you need s3:ListBucket for it.
warning: these lists lack the requests of n3: no answer within 1s
`
	var out strings.Builder
	if err := TopRequests(&out, &top); err != nil || out.String() != want {
		t.Errorf("%v\n%s", err, &out)
	}
}
