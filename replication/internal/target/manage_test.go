package target

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/cluster"
	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/internal/edge/arn"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

type (
	request = admin.TargetRequest
	key     = admin.TargetKey
)

// rig is a Registry over a real group 0, with the webhook "hook". It connects to nothing.
type rig struct {
	*testing.T
	*Registry
	*iamtest.Cluster
	connect func() error
}

func newRig(t *testing.T) *rig {
	r := &rig{T: t, Cluster: iamtest.New(t, iamtest.Options{}), connect: func() error { return nil }}
	check := func(context.Context, Endpoint) error { return r.connect() }
	r.Registry = New(Deps{Source: r.Source, Keys: r.Keys, NodeName: "n1",
		Checks: map[arn.Kind]Check{arn.S3: check, arn.Webhook: check, arn.NATS: check}})
	r.must(r.add("Hook", request{Kind: "webhook", URL: "https://a.example/hunter2", Key: &key{Token: "hunter2"}}))
	return r
}

func (r *rig) add(name string, req request) error {
	_, err := r.AddTarget(r.Context(), name, req)
	return err
}

func (r *rig) set(req request) error {
	_, err := r.UpdateTarget(r.Context(), "hook", req)
	return err
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) refuses(err error, kind oerr.Kind, text string) {
	r.Helper()
	if !oerr.Is(err, kind) || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "hunter2") {
		r.Errorf("got %v, want %s with %q", err, kind, text)
	}
}

func (r *rig) opens(url, token string) {
	r.Helper()
	if e, err := r.Open("hook"); err != nil || e.URL != url || string(e.Token) != token {
		r.Errorf("opened %q with %q, %v", e.URL, string(e.Token), err)
	}
}

func TestBadRequestsNameTheirFix(t *testing.T) {
	r := newRig(t)
	const url = "https://a.example"
	for text, req := range map[string]request{
		"needs a URL":       {Kind: "s3"},
		"needs --key-file":  {Kind: "s3", URL: url, Key: &key{Token: "hunter2"}},
		"invalid region":    {Kind: "s3", URL: url, Region: new("a/b")},
		"either a token":    {Kind: "webhook", URL: url, Key: &key{Token: "hunter2", User: "u"}},
		"line break":        {Kind: "webhook", URL: url, Key: &key{Token: "hunter2\r\nX: y"}},
		"only an S3":        {Kind: "webhook", URL: url, BytesPerSecond: new(int64(1))},
		"only a NATS":       {Kind: "webhook", URL: url, Subject: "a"},
		"no certificate":    {Kind: "webhook", URL: url, CA: new("text")},
		"has a private key": {Kind: "webhook", URL: url, CA: new("PRIVATE KEY hunter2")},
		"there is no user":  {Kind: "webhook", URL: url, AddUsers: []string{"bob:hunter2"}},
		"has no grant":      {Kind: "webhook", URL: url, RemoveUsers: []string{"bob"}},
		"needs --subject":   {Kind: "nats", URL: "a.example"},
		"wildcards":         {Kind: "nats", URL: "a.example", Subject: "a.>"},
	} {
		r.refuses(r.add("new", req), oerr.InvalidArgument, text)
	}
	r.refuses(r.add("hook", request{Kind: "webhook", URL: url}), oerr.Conflict, "target set")
	r.refuses(r.set(request{Kind: "s3", URL: url}), oerr.InvalidArgument, "cannot change")
}

func TestASecretGoesOnlyToItsAddress(t *testing.T) {
	r := newRig(t)
	r.opens("https://a.example/hunter2", "hunter2")
	list, err := r.Targets(t.Context())
	r.must(err)
	row := *r.Source.View().Targets["hook"]
	if text, _ := json.Marshal([]any{list, row}); strings.Contains(string(text)+string(row.Sealed), "hunter2") {
		t.Errorf("%s", text)
	}
	r.refuses(r.set(request{URL: "https://b.example"}), oerr.InvalidArgument, "never sent to another address")
	r.must(r.set(request{URL: "https://A.example:443/new"}))
	r.opens("https://a.example/new", "hunter2")
	r.must(r.set(request{URL: "https://b.example", Key: &key{}}))
	r.opens("https://b.example", "")
}

func TestALostSecretCanBeGivenAgain(t *testing.T) {
	r := newRig(t)
	row := *r.Source.View().Targets["hook"]
	row.Sealed = "unreadable"
	r.Exec(&cluster.Command{Op: cluster.OpPutTarget, Target: &row})
	r.refuses(r.set(request{Key: &key{Token: "new"}}), oerr.PreconditionFailed, "URL and key") // the path is lost too
	r.must(r.set(request{URL: "https://a.example/new", Key: &key{Token: "new"}}))
	r.opens("https://a.example/new", "new")
}

func TestOnlyWhatWasCheckedIsSaved(t *testing.T) {
	r := newRig(t)
	r.AddUser("alice", iam.Change{})
	r.connect = func() error { return oerr.Errorf("test", oerr.PermissionDenied, "403 for /hunter2") }
	r.refuses(r.set(request{Key: &key{Token: "new"}}), oerr.PreconditionFailed, "node n1 cannot use https://a.example: 403")
	r.must(r.set(request{AddUsers: []string{"alice"}}))
	r.opens("https://a.example/hunter2", "hunter2")
	r.must(r.set(request{Key: &key{Token: "new"}, NoCheck: true}))

	r.connect = func() error { return r.set(request{RemoveUsers: []string{"alice"}}) }
	r.refuses(r.set(request{Key: &key{Token: "newer"}}), oerr.Conflict, "meanwhile") // or it would restore the grant
}

func (r *rig) mayUse(ctx context.Context, author string) error {
	guard := iam.RuleGuard{Authority: r.Authority}
	return guard.Check(ctx, ident.ID{}, iam.Rule{Author: author, Target: "hook"})
}

func TestWhoMayUseATarget(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	may := func(who *iam.Identity, want bool) {
		t.Helper()
		_, err := r.Authority.ResolveTarget(ctx, who, "arn:objstore:sqs::hook:webhook")
		for _, err := range []error{err, r.mayUse(ctx, who.ID)} {
			if (want && err != nil) || (!want && !oerr.Is(err, oerr.PermissionDenied)) {
				t.Errorf("%s: %v", who.Name, err)
			}
		}
	}
	boss, alice := r.AddUser("boss", iam.Change{Attach: []string{"admin"}}), r.AddUser("alice", iam.Change{Attach: []string{"s3-admin", "monitor"}})
	may(r.Root(), true)
	may(boss, true)
	may(alice, false)
	r.must(r.set(request{AddUsers: []string{"Alice", "root"}}))
	for _, disabled := range []bool{true, false} {
		_, err := r.Authority.UpdateUser(ctx, "alice", iam.Change{Disabled: &disabled})
		r.must(err)
		may(alice, !disabled)
	}
	r.must(r.Authority.DeleteUser(ctx, "alice"))
	namesake := r.AddUser("alice", iam.Change{})
	may(alice, false)
	may(namesake, false)

	session, err := r.Authority.NewSession(ctx, boss, &iam.SessionRequest{Name: "narrow", PolicyNames: []string{"s3-admin"}})
	r.must(err)
	resolve := func(who *iam.Identity, ref string) error {
		_, err := r.Authority.ResolveTarget(ctx, who, ref)
		return err
	}
	r.refuses(resolve(r.Identify(session.AccessKey, string(session.Token)), "hook"), oerr.PermissionDenied, "session policy")
	r.refuses(resolve(nil, "hook"), oerr.PermissionDenied, "anonymous")
	r.refuses(resolve(namesake, "absent"), oerr.PermissionDenied, "--user alice")
	r.refuses(resolve(boss, "absent"), oerr.InvalidArgument, "there is no target")
	r.refuses(resolve(boss, "arn:objstore:sqs::hook:nats"), oerr.InvalidArgument, "hook:webhook")
}

func TestATargetIsNotRemovedWhileItsUseIsUnknown(t *testing.T) {
	r := newRig(t)
	r.deps.Buckets = func(context.Context, string) ([]string, error) { return nil, errors.New("group 3 is silent") }
	r.refuses(r.RemoveTarget(t.Context(), "hook", false), oerr.PreconditionFailed, "group 3 is silent")
	r.must(r.RemoveTarget(t.Context(), "arn:objstore:sqs::hook:webhook", true))
	r.refuses(r.mayUse(t.Context(), iam.RootID), oerr.NoSuchEntity, "there is no target")
}

func TestARefusedRemovalAdvisesWaitingForDeletedBuckets(t *testing.T) {
	r := newRig(t)
	deleted := (&admin.Backlog{Bucket: "a", BucketDeleted: true}).From()
	for advice, buckets := range map[string][]string{
		"): remove the rules that name it, or pass --force": {"a"},
		"): wait until": {deleted},
		"): remove the rules that name it and wait until": {deleted, "b"},
	} {
		r.deps.Buckets = func(context.Context, string) ([]string, error) { return buckets, nil }
		r.refuses(r.RemoveTarget(t.Context(), "hook", false), oerr.Conflict, advice)
	}
}
