package s3

import (
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/iam"
	"objstore/iam/policy"
	"objstore/internal/edge/arn"
	"objstore/internal/edge/forwarded"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// ruleServer has the targets "dr" and "hook". Its requests pass a trusted proxy.
type ruleServer struct {
	*replicatingServer
	bucket ident.ID
	guard  iam.RuleGuard
}

func startRules(t *testing.T) *ruleServer {
	s := &ruleServer{replicatingServer: &replicatingServer{teamServer: startTeam(t)}}
	s.serve(Config{}, func(d *Deps) { d.Targets, d.Replication = s.cluster.Authority, s })
	proxies := forwarded.New([]netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")})
	s.testServer = &testServer{Server: httptest.NewServer(proxies.Handler(s.Config.Handler))}
	t.Cleanup(s.Close)
	s.versioning("(200)", "Enabled")
	s.putTarget("dr", arn.S3)
	s.putTarget("hook", arn.Webhook)
	s.bucket = s.cluster.Source.View().Buckets["bucket"].ID
	s.guard.Authority = s.cluster.Authority
	return s
}

func sentFrom(address, scheme string) []string {
	return []string{"X-Forwarded-For", address, "X-Forwarded-Proto", scheme}
}

func fromOffice() []string { return sentFrom("10.1.2.3", "https") }

func (s *ruleServer) denyOutside(network string) {
	outside := onCondition("NotIpAddress", policy.KeySourceIP, network)
	s.setBucketPolicy(denying("s3:*", "bucket", toEveryone, outside), denying("s3:*", "bucket/*", toEveryone, outside))
}

func (s *ruleServer) subscriber(kind metadata.SubscriberKind, name string) *metadata.Subscriber {
	log, err := s.store.ChangeLog(s.t.Context(), "bucket")
	s.check(log, err)
	return log.Subscriber(kind, name)
}

// notify stores a rule for the whole bucket, and returns it as delivery sees it.
func (s *ruleServer) notify(who *iam.Identity) iam.Rule {
	s.t.Helper()
	s.expect(who, "(200)", putNotification, notificationDocument("", "hook"), fromOffice()...)
	sub := s.subscriber(metadata.SubscriberNotification, "hook")
	return iam.Rule{Author: sub.Author, Origin: sub.Origin, Bucket: "bucket", Target: "hook", Events: []string{""}}
}

// replicate is like notify, and also returns the rule's reader.
func (s *ruleServer) replicate(who *iam.Identity) (iam.Rule, *LocalReader) {
	s.t.Helper()
	s.expect(who, "(200)", putReplication, replicationDocument(""), fromOffice()...)
	sub := s.subscriber(metadata.SubscriberReplication, metadata.ReplicationSubscriberName)
	reader := s.localReader(who)
	reader.Origin, reader.Secure = sub.Origin, true
	return iam.Rule{Author: sub.Author, Origin: sub.Origin, Bucket: "bucket", Target: "dr", Copies: []string{""}}, reader
}

func (s *ruleServer) delivers(rule iam.Rule) {
	s.t.Helper()
	s.check(nil, s.guard.Check(s.t.Context(), s.bucket, rule))
}

func (s *ruleServer) waits(rule iam.Rule, cause string) {
	s.t.Helper()
	err := s.guard.Check(s.t.Context(), s.bucket, rule)
	if !oerr.Is(err, oerr.PermissionDenied) || !strings.Contains(err.Error(), cause) {
		s.t.Errorf("got %v, expected a denial with %q", err, cause)
	}
	s.t.Log(oerr.Message(err))
}

func TestRulesKeepTheAddressOfTheirRequest(t *testing.T) {
	s := startRules(t)
	s.denyOutside("10.0.0.0/8")
	boss := s.user(allowing("*", "*", onCondition("IpAddress", policy.KeySourceIP, "10.0.0.0/8"))) // has no grant
	events := s.notify(boss)
	copies, reader := s.replicate(boss)
	s.delivers(events)
	s.delivers(copies)
	expectLocal(t, reader, 200, "GET", "/bucket/key")

	s.denyOutside("10.9.0.0/16")
	s.waits(events, "aws:SourceIp is 10.1.2.3")
	s.waits(copies, "from an allowed address")
	expectLocal(t, reader, 403, "GET", "/bucket/key")
}

// A rule keeps one address, and that of an unlisted proxy would give it the proxy's rights.
func TestARuleKeepsNoAddressOfAnUnlistedProxy(t *testing.T) {
	s := startRules(t)
	relayed := sentFrom("203.0.113.7, 10.1.2.3", "https")
	s.expect(s.root, "(200)", putReplication, replicationDocument(""), relayed...)
	s.setBucketPolicy(denying("s3:GetObject*", "bucket/*", toEveryone, onCondition("NotIpAddress", policy.KeySourceIP, "10.0.0.0/8")))
	s.refuses(s.root, "AccessDenied", "OBJ_TRUSTED_PROXIES", replicationDocument(""), relayed...)
	s.replicate(s.root)
}

// Rules that were stored below format level 5 have no origin.
func TestRulesWithoutAnOriginWaitOnlyIfTheyCouldNotDeliver(t *testing.T) {
	s := startRules(t)
	copies, reader := s.replicate(s.root)
	copies.Origin, reader.Origin = metadata.RuleOrigin{}, metadata.RuleOrigin{}
	s.delivers(copies)
	s.denyOutside("10.0.0.0/8")
	for _, text := range []string{"aws:SourceIp is absent", "set the rule again"} {
		s.waits(copies, text)
		if body := expectLocal(t, reader, 403, "GET", "/bucket?versioning"); !strings.Contains(body, text) {
			t.Errorf("no %q in %s", text, body)
		}
	}
	inside := onCondition("IpAddress", policy.KeySourceIP, "10.0.0.0/8")
	team := s.user(allowing("*", "*", inside))
	events := s.notify(team)
	events.Origin = metadata.RuleOrigin{}
	s.waits(events, "no grant for target")
	s.putTarget("hook", arn.Webhook, team.ID)
	s.delivers(events)
	s.check(s.cluster.Authority.UpdateUser(t.Context(), team.Name, iam.Change{Detach: []string{team.Name}}))
	s.waits(events, "s3:PutBucketNotification")

	s.setBucketPolicy(denying("s3:GetObject*", "bucket/*", toEveryone, inside))
	s.refuses(s.root, "AccessDenied", "aws:SourceIp is 10.1.2.3", replicationDocument(""), fromOffice()...)
}

func TestRulesThatCouldCopyNothingAreRefusedWithTheCondition(t *testing.T) {
	s := startRules(t)
	all := replicationDocument("")
	denyReads := func(operator, key, value string) {
		s.setBucketPolicy(denying("s3:GetObject*", "bucket/*", toEveryone, onCondition(operator, key, value)))
	}
	denyReads("IpAddress", policy.KeySourceIP, "192.0.2.0/24")
	s.refuses(s.root, "AccessDenied", "aws:SourceIp is unknown", all)
	denyReads("StringNotLike", policy.KeyUserAgent, "Go-*")
	s.refuses(s.root, "AccessDenied", "aws:UserAgent is absent", all, fromOffice()...)
	denyReads("Bool", policy.KeySecureTransport, "false")
	s.refuses(s.root, "AccessDenied", "over HTTPS", all, sentFrom("10.1.2.3", "http")...)
	copies, _ := s.replicate(s.root)
	s.delivers(copies)

	plain := *s.cluster.Source.View().Targets["dr"]
	plain.URL = "http://dr.invalid"
	s.cluster.Exec(&cluster.Command{Op: cluster.OpPutTarget, Target: &plain})
	s.refuses(s.root, "AccessDenied", "give the target an HTTPS address", all, fromOffice()...)
	s.waits(copies, "give the target an HTTPS address")
}

func TestRulesSendEventsOnlyWhileTheirAuthorHasTheRight(t *testing.T) {
	s := startRules(t)
	team := s.user(allowing("s3:*", "*"))
	s.putTarget("hook", arn.Webhook, team.ID)
	events := s.notify(team)
	for _, action := range []string{"s3:*", "s3:ListBucket"} {
		s.setBucketPolicy(denying(action, "bucket", toEveryone))
		s.waits(events, "the policy of bucket bucket denies")
	}
	s.setBucketPolicy(denying("s3:PutBucket*", "bucket", toEveryone),
		denying("s3:*", "bucket", toEveryone, onCondition("StringNotLike", policy.KeyUserAgent, "Go-*")))
	s.delivers(events)
}

func TestRulesKeepTheirLastDecisionWhenTheBucketIsDeleted(t *testing.T) {
	s := startRules(t)
	guest, banned := s.user(), s.user(allowing("s3:*", "*"))
	owner := s.cluster.AddUser("owner", iam.Change{Attach: []string{"own-buckets"}})
	s.putTarget("hook", arn.Webhook, guest.ID, banned.ID, owner.ID)
	only := func(who *iam.Identity) string { return `"Principal":{"AWS":"` + who.ARN() + `"}` }
	denied := s.notify(banned)
	s.setBucketPolicy(allowing("s3:*", "bucket", only(guest)), denying("s3:*", "bucket", only(banned)))
	allowed := s.notify(guest)
	other, elected := *s, *s // each has its own guard
	s.delivers(allowed)
	other.waits(denied, "denies")

	s.cluster.RemoveBucket("bucket")
	s.cluster.AddBucket("bucket", iam.RootID)
	s.delivers(allowed)
	other.waits(denied, "denies")
	elected.waits(allowed, "no policy")
	allowed.Author = owner.ID
	elected.delivers(allowed)
}

func TestRulesWithAnEncodedPrefixRevealNoOtherFolder(t *testing.T) {
	s := startRules(t)
	team := s.user(allowing("s3:*", "*"), denying("s3:ListBucket", "bucket", onCondition("StringLike", "s3:prefix", "a b/*")))
	s.putTarget("hook", arn.Webhook, team.ID)
	s.expect(team, "AccessDenied", putNotification, notificationDocument("a%20b/", "hook"))
	s.expect(team, "(200)", putNotification, notificationDocument("a+b/", "hook"))
	rule := s.notify(team)
	hides := func(prefix string) bool { return s.cluster.Authority.HidesPrefix(s.bucket, rule, prefix) }
	if !hides("a b/") || hides("c d/") {
		t.Error("expected only the denied prefix to be hidden")
	}
	s.setBucketPolicy(denying("s3:*", "bucket", toEveryone))
	if hides("c d/") {
		t.Error("events are skipped that must wait")
	}
}
