package iamimport

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"objstore/admin"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/oerr"
)

// Options are the choices of Import.
type Options struct {
	DryRun bool
	// Source is MinIO's address. An import changes only what imports from the same address made.
	Source string
	// SourceKey is an access key that MinIO has accepted. The archive does not name root, so a parent
	// of service accounts counts as root only if it has this key and is no user.
	SourceKey string
	// AcceptSource allows an archive that has no key in common with the earlier import.
	AcceptSource bool
	// Unrelated lists the buckets here that did not come from this source. A user whose
	// rights would cover one stays disabled, unless a pattern in AcceptBuckets matches it.
	Unrelated, AcceptBuckets []string
	// Endpoint and Region are those of objstore's S3 port.
	Endpoint, Region string
}

// Report says what an import has carried over, or would in a dry run. It has no secrets.
type Report struct {
	Users     int    `json:"users"`
	Groups    int    `json:"groups"`
	Keys      int    `json:"keys"`
	Policies  int    `json:"policies"`
	Providers int    `json:"providers,omitempty"`
	Roles     int    `json:"roles,omitempty"`
	Changes   int    `json:"changes"` // 0 if the cluster was up to date
	Notes     []Note `json:"notes,omitempty"`

	BucketPolicies []MissingPolicy `json:"bucket_policies,omitempty"`
}

// Note describes something that changes its meaning or, if Skipped, is not carried over.
type Note struct {
	Subject string `json:"subject"`
	Text    string `json:"text"`
	Skipped bool   `json:"skipped,omitempty"`
}

func subject(kind, name string) string { return fmt.Sprintf("%s %.200q", kind, name) }

func message(err error) string { return terminal.Line(oerr.Message(err)) }

func skipped(about string, err error) Note { return Note{about, message(err), true} }

func (r *Report) note(about, format string, args ...any) {
	r.Notes = append(r.Notes, Note{about, fmt.Sprintf(format, args...), false})
}

func (r *Report) skip(about, format string, args ...any) {
	r.Notes = append(r.Notes, Note{about, fmt.Sprintf(format, args...), true})
}

// Import creates or updates the users, groups, keys and policies of an archive. It can be repeated,
// also after a failure. The report is valid even with an error.
func Import(ctx context.Context, c *admin.Client, e *Export, opts Options) (Report, error) {
	all, err := c.Identities(ctx)
	if err != nil {
		return Report{}, err
	}
	report, have := new(Report), newInventory(all, archiveMarker(opts.Source))
	p := planner{Report: report, export: e, have: have, sourceKey: opts.SourceKey, now: time.Now()}
	p.build()
	if len(p.users) > 0 {
		report.note("identities", "unlike in MinIO, ListBuckets shows only the buckets that a user may list or locate, "+
			"copying tags needs s3:GetObjectTagging, and s3:PutBucketPolicy can give users rights")
	}
	s3 := &http.Client{Transport: new(http.Transport), Timeout: 30 * time.Second}
	defer s3.CloseIdleConnections()
	a := &archiveImport{s3: s3, export: e, opts: opts}
	a.applier = applier{plan: p.plan, Report: report, client: c, source: a, have: have, dryRun: opts.DryRun, accept: opts.AcceptBuckets}
	if err = a.checkArchive(ctx); err == nil {
		err = a.advanceTime(ctx)
	}
	if err == nil {
		err = a.run(ctx)
	}
	return *report, err
}
