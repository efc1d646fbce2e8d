package e2e

import (
	"fmt"
	"net/http"
	"testing"

	"objstore/internal/test/patience"
	"objstore/internal/test/testwait"
)

func TestAScrubResumesAfterARestart(t *testing.T) {
	t.Parallel()
	const bucket, objects, firstPage = "scrub", 400, 16 // the cursor advances once for each page
	c := startCluster(t, options{args: []string{"--nodes", "1", "--drives", "1"}, env: []string{"OBJ_VERIFY_INTERVAL=0"}})
	rc := newRawClient(c, patience.Limit)
	defer rc.close()
	makeRawBucket(t, rc, c.Nodes[0].S3, bucket)
	for i := range objects {
		mustAnswer(t, rc.settled(t, c.Nodes[0].S3, "PUT", bucket, fmt.Sprint("k", i), rawBody(fmt.Sprint(i), 20<<10)), http.StatusOK)
	}
	// restart runs the scrub at a rate until a metric exceeds a value.
	restart := func(rate, metric string, value float64) {
		c.stop()
		c.env = []string{"OBJ_VERIFY_RATE_BYTES=" + rate}
		c.start()
		testwait.Await(t, metric, func() error {
			got, err := c.metric(metric)
			if err == nil && got <= value {
				err = fmt.Errorf("it is %v, expected more than %v", got, value)
			}
			return err
		})
	}
	const verified = "objstore_repair_verified_shards_total"
	restart("384KiB", verified, firstPage) // six shards per second
	restart("1GiB", "objstore_repair_verify_pass_seconds", 0)
	if n, err := c.metric(verified); err != nil || n == 0 || n > objects-firstPage {
		t.Errorf("%v shards were verified after the restart, expected at most the last %d: %v", n, objects-firstPage, err)
	}
}
