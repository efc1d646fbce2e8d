package copier

import (
	"time"

	"objstore/internal/test/stores"
)

// lock gives the only version of k a legal hold and a governance retention.
func (s *site) lock() {
	version := "&versionId=" + s.versions("k")[0].VersionID
	s.Set(s.server, s.bucket+"/k", "legal-hold"+version, "<LegalHold><Status>ON</Status></LegalHold>")
	s.Set(s.server, s.bucket+"/k", "retention"+version,
		"<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>"+stores.Retained(governance)[3]+"</RetainUntilDate></Retention>")
}

func (s *site) hasLocks(want Locks) {
	s.Helper()
	h := s.head("k")
	if hold, mode := h.Get(holdHeader), h.Get(modeHeader); (hold == "ON") != (want&LegalHold != 0) || (mode != "") != (want&Retention != 0) {
		s.Fatalf("the hold is %q and the retention %q, want the locks %02b", hold, mode, want)
	}
}

func keepsLocksOfTheCopy(r *rig) {
	r.withLocks()
	id := r.a.write("k", "a")
	r.sync(r.forward, Request{Key: "k"})
	r.a.tag("k", id, "1")
	for _, full := range []bool{false, true} {
		for _, unlocked := range []Locks{0, LegalHold, Retention} {
			r.b.lock()
			r.sync(r.forward, Request{Key: "k", Full: full, Changed: []string{id}, Unlocks: map[string]Locks{id: unlocked}})
			r.b.hasLocks((LegalHold | Retention) &^ unlocked)
		}
	}
	r.idle(r.forward, Request{Key: "k", Full: true}) // so the tag has arrived
	r.b.lock()
	r.idle(r.forward, Request{Key: "k", Full: true, Resync: true})
	for _, mode := range []string{governance, Compliance} {
		r.a.retain("k", id, mode, 1) // which is no release
		r.idle(r.forward, Request{Key: "k", Changed: []string{id}, Unlocks: map[string]Locks{id: Retention}})
	}
}

func inDays(days int) string { return time.Now().UTC().AddDate(0, 0, days).Format(time.RFC3339) }

func (s *site) retain(key, id, mode string, days int) {
	s.Set(s.server, s.bucket+"/"+key, "retention&versionId="+id,
		"<Retention><Mode>"+mode+"</Mode><RetainUntilDate>"+inDays(days)+"</RetainUntilDate></Retention>")
}

func (s *site) isRetained(key, mode string, days int) {
	s.Helper()
	h := s.head(key)
	until, _ := time.Parse(time.RFC3339, h.Get(untilHeader))
	if h.Get(modeHeader) != mode || time.Until(until).Round(24*time.Hour) != time.Duration(days)*24*time.Hour {
		s.Errorf("%s has %q until %v, want %s for %d days", key, h.Get(modeHeader), until, mode, days)
	}
}

func keepsTheDefaultRetention(r *rig) {
	unlocked := r.a
	r.withLocks()
	r.b.retainByDefault()
	for key, c := range map[string]struct {
		lock []string
		days int
	}{
		"unlocked":   {nil, 9},
		"held":       {[]string{holdHeader, "ON"}, 9},
		"shorter":    {[]string{modeHeader, Compliance, untilHeader, inDays(1)}, 9},
		"longer":     {[]string{modeHeader, Compliance, untilHeader, inDays(20)}, 20},
		"governance": {[]string{modeHeader, governance, untilHeader, inDays(20)}, 9},
	} {
		r.a.write(key, "a", c.lock...)
		r.sync(r.forward, Request{Key: key, Fresh: true})
		r.b.isRetained(key, Compliance, c.days)
		r.idle(r.forward, Request{Key: key, Full: true, Resync: true})
		if !r.minio {
			r.idle(r.back, Request{Key: key, Full: true, Resync: true})
		}
	}
	if !r.minio {
		r.sync(r.b.replicatorTo(unlocked), Request{Key: "unlocked", Full: true})
	}

	r.withLocks()
	r.Set(r.b.server, r.b.bucket, "object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>"+
		"<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>9</Days></DefaultRetention></Rule></ObjectLockConfiguration>")
	id := r.a.write("k", "a", stores.Retained(governance)...)
	r.sync(r.forward, Request{Key: "k"})
	r.Set(r.a.server, r.a.bucket+"/k", "retention&versionId="+id, "<Retention/>")
	r.sync(r.forward, Request{Key: "k", Changed: []string{id}, Unlocks: map[string]Locks{id: Retention}})
	r.b.isRetained("k", governance, 9)
	r.a.write("k", "b", modeHeader, Compliance, untilHeader, inDays(1))
	r.sync(r.forward, Request{Key: "k"})
	r.b.isRetained("k", Compliance, 1)
}

func relaysStrongerLocks(r *rig) {
	r.withLocks()
	id := r.a.write("k", "a")
	r.sync(r.forward, Request{Key: "k"})
	relayed := Request{Key: "k", Relayed: []string{id}, Unlocks: map[string]Locks{id: LegalHold | Retention}}
	r.a.lock()
	r.sync(r.forward, relayed)
	r.b.hasLocks(LegalHold | Retention)
	r.Set(r.a.server, r.a.bucket+"/k", "legal-hold&versionId="+id, "<LegalHold><Status>OFF</Status></LegalHold>")
	r.a.tag("k", id, "1")
	r.idle(r.forward, relayed)
	if !r.minio { // the copy's hold does not come back
		r.idle(r.back, Request{Key: "k", Relayed: []string{r.b.versions("k")[0].VersionID}})
	}
}
