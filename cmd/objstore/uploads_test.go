package main

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// storeWithUploads is a store whose clock is ten minutes behind. Each key has one upload, which began
// two days ago, and which stored its second part so long ago. Each listing has one entry for a page.
func storeWithUploads(t *testing.T, idle map[string]time.Duration) (endpoint string, aborted func() []string) {
	var mu sync.Mutex
	var deleted []string
	now := time.Now().Add(-10 * time.Minute).UTC()
	ago := func(d time.Duration) string { return now.Add(-d).Format(time.RFC3339) }
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		w.Header().Set("Date", now.Format(http.TimeFormat))
		key, query := strings.TrimPrefix(r.URL.Path, "/runs/"), r.URL.Query()
		switch {
		case query.Has("uploads"):
			keys := slices.DeleteFunc(slices.Sorted(maps.Keys(idle)), func(key string) bool {
				return key <= query.Get("key-marker") || !strings.HasPrefix(key, query.Get("prefix"))
			})
			fmt.Fprintf(w, "<ListMultipartUploadsResult><IsTruncated>%t</IsTruncated>", len(keys) > 1)
			if len(keys) > 0 {
				fmt.Fprintf(w, "<Upload><Key>%s</Key><UploadId>1</UploadId><Initiated>%s</Initiated></Upload>", keys[0], ago(48*time.Hour))
			}
			fmt.Fprint(w, "</ListMultipartUploadsResult>")
		case key == "done/a":
			http.Error(w, "<Error><Code>NoSuchUpload</Code></Error>", http.StatusNotFound)
		case key == "denied/a":
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
		case r.Method == http.MethodDelete:
			deleted = append(deleted, key)
			w.WriteHeader(http.StatusNoContent)
		case query.Has("uploadId"):
			first, stored := query.Get("part-number-marker") == "0", idle[key]
			if first {
				stored = 47 * time.Hour
			}
			fmt.Fprintf(w, "<ListPartsResult><IsTruncated>%t</IsTruncated><NextPartNumberMarker>1</NextPartNumberMarker>"+
				"<Part><Size>1024</Size><LastModified>%s</LastModified></Part></ListPartsResult>", first, ago(stored))
		default:
			fmt.Fprint(w, "<LocationConstraint/>")
		}
	}))
	t.Cleanup(s.Close)
	return s.URL, func() []string {
		mu.Lock()
		defer mu.Unlock()
		return deleted
	}
}

func TestUploadsAbortsOnlyIdleUploadsOfTheFolder(t *testing.T) {
	for _, c := range []struct {
		args, aborted, output string
		status                int
	}{
		{"s3://runs/7", "[]", "Idle: 2 uploads with 4.0 KiB", exitOK},
		{"s3://runs/7 --abort", "[7 7/dead]", "Active in the last 1h: 1 upload with 2.0 KiB", exitOK},
		{"s3://runs/7/ --abort", "[7/dead]", "Aborted 1 upload with 2.0 KiB", exitOK},
		{"s3://runs/7/ --abort --idle 0", "[7/dead 7/slow]", "Aborted 2 uploads", exitOK},
		{"s3://runs/7/ --abort --idle 2d", "[]", "Aborted 0 uploads", exitOK},
		{"s3://runs/done --abort", "[]", "no unfinished uploads", exitOK},
		{"s3://runs/7* --abort", "[]", "* is no wildcard", exitOK},
		{"s3://runs/denied --abort --idle 0", "[denied/b]", "AccessDenied", exitFailed},
		{"runs --abort", "[]", "s3://BUCKET", exitUsage},
		{"s3://runs --abort --idle=-1h", "[]", "--idle", exitUsage},
	} {
		endpoint, aborted := storeWithUploads(t, map[string]time.Duration{"7": 2 * time.Hour, "7/dead": time.Hour, "7/slow": 59 * time.Minute,
			"70/dead": 2 * time.Hour, "done/a": 2 * time.Hour, "denied/a": 2 * time.Hour, "denied/b": 2 * time.Hour})
		status, out, errs := run(t, anyKey, append([]string{"uploads", "--endpoint", endpoint}, strings.Fields(c.args)...)...)
		if status != c.status || fmt.Sprint(aborted()) != c.aborted || !strings.Contains(out+errs, c.output) {
			t.Errorf("%s: status %d, aborted %q:\n%s%s", c.args, status, aborted(), out, errs)
		}
	}
}

func TestATeamsVariablesAloneGetAdviceOnTheAdminPort(t *testing.T) {
	refused := accessCommand{run: func(context.Context, *session, []string) error { return syscall.ECONNREFUSED }}
	for variable, want := range map[string]bool{"AWS_ENDPOINT_URL": true, adminEndpointSetting: false} {
		s := &session{env: env{environ: append([]string{variable + "=http://n1.example.net"}, anyKey...)}, options: &adminOptions{port: adminPort}}
		if err := refused.execute(t.Context(), s, nil); strings.Contains(fmt.Sprint(err), "--endpoint") != want {
			t.Errorf("with %s: %v", variable, err)
		}
	}
}
