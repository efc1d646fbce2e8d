package e2e

import (
	"io"
	"net/http"
	"strings"
	"testing"

	miniosigner "github.com/minio/minio-go/v7/pkg/signer"

	"objstore/internal/test/must"
)

//test:smoke
func TestSigningSettingsReachBothPorts(t *testing.T) {
	t.Parallel()
	type statuses struct{ s3V2, adminV2, s3OtherRegion, adminOtherRegion int }
	for name, tc := range map[string]struct {
		env  []string
		want statuses
	}{
		"default": {nil, statuses{200, 403, 200, 200}},
		"strict":  {[]string{"OBJ_S3_SIGV2=off", "OBJ_S3_REGION=lab"}, statuses{400, 403, 400, 403}},
	} {
		t.Run(name, func(t *testing.T) {
			c := startCluster(t, options{env: tc.env, args: []string{"--nodes", "1"}})
			v2 := func(r http.Request) *http.Request { return miniosigner.SignV2(r, c.AccessKey, c.SecretKey, false) }
			v4 := func(r http.Request) *http.Request { return miniosigner.SignV4(r, c.AccessKey, c.SecretKey, "", "auto") }
			get := func(url string, sign func(http.Request) *http.Request, fix string) int {
				r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
				must.Succeed(t, err)
				response, err := http.DefaultClient.Do(sign(*r))
				must.Succeed(t, err)
				defer response.Body.Close()
				if body, err := io.ReadAll(response.Body); err != nil || (response.StatusCode != http.StatusOK && !strings.Contains(string(body), fix)) {
					t.Errorf("%s: the refusal does not name %q: %s, %v", url, fix, body, err)
				}
				return response.StatusCode
			}
			buckets, settings := c.Nodes[0].S3+"/", c.Nodes[0].Admin+"/v1/config"
			got := statuses{get(buckets, v2, "OBJ_S3_SIGV2"), get(settings, v2, "AWS4-HMAC-SHA256"), get(buckets, v4, "lab"), get(settings, v4, "lab")}
			if got != tc.want {
				t.Errorf("got %+v, want %+v", got, tc.want)
			}
			c.run("admin", "info", "--dir", c.dir)
		})
	}
}
