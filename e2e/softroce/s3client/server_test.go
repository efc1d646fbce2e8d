package s3client

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

const readyLimit = 5 * time.Minute // for a node on an emulated machine

// node is the node on machine 1.
type node struct {
	accessKey, secretKey string
}

// nodeHandler is the part of the agent that starts the node, until it is ready, and kills it.
func nodeHandler() *http.ServeMux {
	server := &testcluster.Node{Name: "n1", Binary: os.Getenv(binaryEnv), Host: nodeAddr,
		Dirs: []string{"/data/n1"}, Log: "/out/node.log",
		Env: []string{"OBJ_META_GROUPS=2", "OBJ_META_ELECTION_TIMEOUT=4s", "OBJ_DRIVE_BALLAST_BYTES=4MiB",
			"OBJ_DRIVE_RESERVE_BYTES=16MiB", "OBJ_S3_RDMA_BUFFER_BYTES=32MiB", "OBJ_S3_RDMA_TIMEOUT=16", testcluster.NoCache}}
	if !two() { // the client is on the node's machine; and a port may be named
		server.Env = append(server.Env, "OBJ_S3_RDMA_LOCAL=allow", "OBJ_S3_RDMA_DEVICES=rxe0:1@"+nodeAddr)
		server.Env = append(server.Env, "OBJ_GET_BUFFER_BYTES=2GiB") // too much to pin, so bodies are staged
	} else { // so that the faults hit transfers without staging
		server.Env = append(server.Env, "OBJ_RDMA_INTERNODE=on", "OBJ_RDMA_POOL_BYTES=128MiB")
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/start", func(w http.ResponseWriter, r *http.Request) {
		err := server.Start("--s3", "0.0.0.0:9000", "--admin", "0.0.0.0:9001") // on both links
		if err == nil {
			err = (&testcluster.Cluster{Nodes: []*testcluster.Node{server}}).AwaitReady(r.Context())
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	mux.HandleFunc("/kill", func(http.ResponseWriter, *http.Request) { server.Kill() })
	return mux
}

// startNode starts the node, on the drive that it had before, and waits for it.
func startNode(t *testing.T) *node {
	t.Helper()
	shell(t, "mountpoint -q /data || { mkfs.ext4 -q /dev/vda && mkdir -p /data && mount /dev/vda /data; }")
	ask(t, readyLimit, "/start", "")
	n := &node{}
	var x struct {
		AccessKey string `json:"access_key"`
		SecretKey string `json:"secret_key"`
	}
	if err := json.Unmarshal([]byte(shell(t, "cat /data/n1/credentials.json")), &x); err != nil {
		t.Fatal(err)
	}
	n.accessKey, n.secretKey = x.AccessKey, x.SecretKey
	return n
}

func (n *node) kill(t *testing.T) {
	t.Helper()
	ask(t, agentLimit, "/kill", "")
}

func endpoint() string { return "http://" + nodeAddr + ":9000" }

// metric sums the series whose names begin with prefix.
func (n *node) metric(t *testing.T, prefix string) (sum float64) {
	t.Helper()
	var metrics testclient.Metrics
	testwait.AwaitWithin(t, readyLimit, "metrics", func() (err error) {
		metrics, err = testclient.Scrape(&http.Client{Timeout: 20 * time.Second}, "http://"+control()+":9001")
		return err
	})
	for series, value := range metrics {
		if strings.HasPrefix(series, prefix) {
			sum += value
		}
	}
	return sum
}

// is waits until a metric has a value.
func (n *node) is(t *testing.T, limit time.Duration, prefix string, want float64) {
	t.Helper()
	testwait.AwaitWithin(t, limit, fmt.Sprintf("%s to be %v", prefix, want), func() error {
		if got := n.metric(t, prefix); got != want {
			return fmt.Errorf("it is %v", got)
		}
		return nil
	})
}

// quiet waits until no request is being served, and no buffer or staging memory is lent.
func (n *node) quiet(t *testing.T, limit time.Duration) {
	t.Helper()
	n.is(t, limit, "objstore_s3_requests_in_flight", 0)
	n.is(t, limit, "objstore_shard_buffer_in_use_bytes", 0)
	testwait.AwaitWithin(t, limit, "staging memory to be given back", func() error {
		if all, free := n.metric(t, "objstore_s3_rdma_staging_bytes"), n.metric(t, "objstore_s3_rdma_staging_free_bytes"); all != free || all == 0 {
			return fmt.Errorf("%v of %v bytes are free", free, all)
		}
		return nil
	})
}
