package diagnose

import (
	"testing"

	"objstore/admin"
)

func TestTheRDMACheckFindsTheS3PortOfTheNodeThatAnswered(t *testing.T) {
	for _, c := range []struct{ endpoint, listener, want string }{
		{"http://admin.example:9001", "10.0.0.2:9010", "http://10.0.0.2:9010"},
		{"http://10.0.0.2:9001", "0.0.0.0:9000", "http://10.0.0.2:9000"},
		{"http://[fd00::2]:9001", "[::]:9000", "http://[fd00::2]:9000"},
		{"https://n2.example:9001", "10.0.0.2:9000", "https://n2.example:9000"},
		{"http://10.0.0.2:9001", "", ""},
	} {
		info := &admin.Info{AnsweredBy: 2, Nodes: []admin.NodeInfo{{ID: 1, S3: "10.0.0.1:9000"}, {ID: 2, S3: c.listener}}}
		if got, err := s3Endpoint(c.endpoint, info); got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%+v: %q, %v", c, got, err)
		}
	}
}
