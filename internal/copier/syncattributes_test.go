package copier

import "objstore/internal/test/stores"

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
	r.sync(r.forward, Request{Key: "k", Full: true, Resync: true})
	r.equal()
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
