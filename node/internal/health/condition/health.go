package condition

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/internal/ident"
)

// advisor derives the findings of one Info.
type advisor struct {
	*Cluster
	info  *admin.Info
	holds []Hold
	due   map[ident.Drive]time.Time // when each drive that is down goes out
}

type (
	finding = admin.Finding
	step    = admin.Step
)

func say(format string, args ...any) step { return step{Text: fmt.Sprintf(format, args...)} }

// offer returns the step that ends in a command, or none if the command is "" because it would be refused.
func offer(text, command string) []step {
	if command == "" {
		return nil
	}
	return []step{{Text: text, Command: command}}
}

func degraded(kind admin.FindingKind, subject, text string, steps ...step) finding {
	return finding{Kind: kind, Status: admin.HealthDegraded, Subject: subject, Text: text, Steps: steps}
}

func critical(kind admin.FindingKind, subject, text string, steps ...step) finding {
	return finding{Kind: kind, Status: admin.HealthCritical, Subject: subject, Text: text, Steps: steps}
}

func notice(kind admin.FindingKind, subject, text string, steps ...step) finding {
	return finding{Kind: kind, Status: admin.HealthHealthy, Subject: subject, Text: text, Steps: steps}
}

const askAgain = "Run objstore admin info again in a few seconds. If nothing changes, check the node logs."

// faults returns the faults in the order in which to resolve them. Nodes come first, because their
// return can resolve everything else.
func (a *advisor) faults() []finding {
	if !a.v.Formed {
		return append([]finding{a.forming()}, a.nodeFaults()...)
	}
	faults := slices.Concat(a.nodeFaults(), a.unreadableFaults(), a.lostFaults(), a.replicaFaults(), a.disputeFaults(), a.driveFaults())
	if len(faults) == 0 { // otherwise those explain the missing voters
		faults = a.voterFaults()
	}
	faults = slices.Concat(faults, a.clockFaults(), a.linkFaults(), a.slowFaults(), a.masterKeyFaults(), a.rebuildFaults(), a.rdmaFaults(), a.repairFaults())
	if outage := a.Outage(); outage != nil {
		outage.Steps = a.recoverSteps(outage)
		faults = append(faults, *outage)
	} else if failing := a.leaderFault(); failing != nil {
		faults = append(faults, *failing)
	} else if unknown := a.unknown(); unknown != "" {
		faults = append(faults, finding{Kind: admin.KindUnknown, Status: admin.HealthUnknown, Subject: "cluster", Text: unknown,
			Steps: a.unknownSteps()})
	}
	if len(faults) == 0 {
		faults = a.requestFaults()
	}
	return a.withRecovery(faults)
}

func (a *advisor) health() admin.Health {
	faults := a.faults()
	unneeded := a.unneeded()
	notices := a.notices()
	headline := slices.Concat(faults, a.profileFindings(), a.in.Backlogs.notices(), unneeded)
	if len(faults) == 0 { // what racks survive is counted from a healthy state
		headline = append(headline, a.rackNotices()...)
	}
	h := admin.Health{Status: admin.HealthHealthy}
	worse := []admin.HealthStatus{admin.HealthHealthy, admin.HealthUnknown, admin.HealthDegraded, admin.HealthCritical, admin.HealthForming}
	var clauses []string
	if len(faults) == 0 {
		clauses = a.wellClauses(len(unneeded) > 0)
	}
	for _, f := range headline {
		if slices.Index(worse, f.Status) > slices.Index(worse, h.Status) {
			h.Status = f.Status
		}
		clauses, h.NextAction = append(clauses, f.Text), cmp.Or(h.NextAction, f.Advice())
	}
	h.Summary = strings.Join(clauses, "; ")
	switch {
	case h.NextAction != "":
	case len(faults) > 0:
		h.NextAction = askAgain
	case len(notices) > 0 || slices.ContainsFunc(a.info.RDMA, func(r admin.RDMAInfo) bool { return len(r.Fabric) > 0 }):
		h.NextAction = "Read the warnings below."
	default:
		h.NextAction = "No action needed."
	}
	all := append([]finding{}, slices.Concat(headline, notices)...)
	for i := range all {
		for _, s := range all[i].Steps {
			all[i].Command = cmp.Or(all[i].Command, s.Command)
		}
	}
	h.Findings = &all
	return h
}

// wellClauses describes a cluster without faults.
func (a *advisor) wellClauses(someDown bool) []string {
	up := countFunc(sortedKeys(a.states), func(id ident.Drive) bool { return driveCondition(a.drives[id]) == stateActive })
	clauses := []string{fmt.Sprintf("%s and %s are up; no repairs are pending",
		count(countFunc(a.v.Members(), a.answered), "node"), count(up, "drive"))}
	if a.v.Profile.M == 0 {
		clauses = append(clauses, fmt.Sprintf("profile %s has no redundancy", a.v.Profile))
	}
	moving := 0
	for _, n := range a.info.Moves.ByReason {
		moving += n
	}
	if moving > 0 {
		clauses = append(clauses, "data is moving in "+count(moving, "placement group slot"))
	}
	if someDown && a.v.Profile.M > 0 && len(a.underprotected()) == 0 {
		clauses = append(clauses, "all data is fully redundant")
	}
	return clauses
}

func (a *advisor) forming() finding {
	if a.v.Expect == 0 {
		return finding{Kind: admin.KindUnknown, Status: admin.HealthUnknown, Subject: "cluster",
			Text: "this node has not loaded the cluster configuration", Steps: []step{say("Check this node's log, or ask another node.")}}
	}
	f := finding{Kind: admin.KindForming, Status: admin.HealthForming, Subject: "cluster",
		Text: fmt.Sprintf("%d of %s joined; S3 requests are not served yet", len(a.v.Members()), count(a.v.Expect, "node"))}
	switch votes := a.Quorum(0); {
	case len(a.silent()) > 0: // their finding has the next action
	case votes.Voters > 0 && !votes.Reads(): // it has none until the first drive is registered
		f.Steps = []step{say("Metadata group 0 has no quorum, so no node can join. If this lasts, check the drives and the node logs.")}
	case len(a.v.Members()) < a.v.Expect:
		f.Steps = offer("Start each remaining node with --join and --token-file. Create a token for each", "objstore cluster token")
	default:
		f.Steps = []step{say("Wait for the cluster to form. If it takes more than a minute, check the node logs.")}
	}
	return f
}

// Outage returns the worst way in which a formed cluster fails requests, or nil. Its text names no
// node, so it may be shown to anybody.
func (c *Cluster) Outage() *admin.Finding {
	groups := count(len(c.groups), "metadata group")
	outage := func(kind admin.FindingKind, format string, args ...any) *finding {
		return new(critical(kind, "cluster", fmt.Sprintf(format, args...)))
	}
	writable, of := c.Writable()
	if n := c.withoutQuorum(); n == len(c.groups) {
		return outage(admin.KindNoQuorum, "no quorum in any metadata group, so all reads and writes fail")
	} else if n > 0 && writable == 0 && len(c.drivesWhere(takesSmallShards)) == 0 {
		return outage(admin.KindNoQuorum, "no quorum in %d of %s, so reads may fail and all writes above 8 KiB fail", n, groups)
	} else if n > 0 {
		return outage(admin.KindNoQuorum, "no quorum in %d of %s, so reads and writes may fail", n, groups)
	}
	// Group 0 takes writes without room, and objects of up to 8 KiB need no shards.
	cramped := c.countGroups(func(g ident.Group, v Votes) bool { return g != 0 && !v.Writes() })
	writes := "writes may fail"
	if writable == 0 && cramped == len(c.groups)-1 {
		writes = "all writes fail"
	} else if writable == 0 && len(c.drivesWhere(takesSmallShards)) > 0 {
		writes = "large writes fail"
	} else if writable == 0 {
		writes = "all writes above 8 KiB fail"
	}
	switch {
	case c.redundancy().UnreadablePGs > 0 && writable > 0:
		return outage(admin.KindReads, "too few drives are available, so reads and writes may fail")
	case c.redundancy().UnreadablePGs > 0:
		return outage(admin.KindReads, "too few drives are available, so reads may fail and %s", writes)
	case writable < of:
		return outage(admin.KindWrites, "too few drives accept shards, so %s", writes)
	case cramped > 0:
		return outage(admin.KindWrites, "too few replicas have room in %d of %s, so writes may fail", cramped, groups)
	}
	return nil
}

// unknown describes what the answering node could not determine, or returns "".
func (a *advisor) unknown() string {
	if n := countFunc(a.info.Groups, func(g admin.GroupInfo) bool { return g.Leader == 0 }); n > 0 {
		return fmt.Sprintf("no leader is known for %d of %s", n, count(len(a.groups), "metadata group"))
	}
	if !a.info.Repair.Known {
		return "a metadata group did not report its repair count"
	}
	for _, d := range a.info.Drives {
		node := ident.Node(d.Node)
		if d.Unverified {
			return fmt.Sprintf("node %s has not yet verified that drive %d is up to date", a.v.NodeName(node), d.ID)
		}
		known := slices.Contains([]string{stateActive, stateFenced, stateFailed, stateFull, stateRemoved, admin.StateMissing, admin.StateStalled}, d.State)
		if !known && a.answered(node) {
			return fmt.Sprintf("the state of drive %d is %s", d.ID, d.State)
		}
	}
	return ""
}

// requestFaults covers the failures that no other finding explains.
func (a *advisor) requestFaults() []finding {
	failing := slices.DeleteFunc(a.v.Members(), func(id ident.Node) bool { return a.in.Reports[id].Failing == 0 })
	if len(failing) == 0 {
		return nil
	}
	nodes := enumerate("node", a.names(failing))
	return []finding{degraded(admin.KindRequests, nodes, "requests through "+nodes+" are failing",
		say("No other fault is known. If this lasts, check the log of %s for the cause.", nodes))}
}

func (c *Cluster) unreadable() int64 {
	if c.in.Unreadable == nil {
		return 0
	}
	return c.in.Unreadable.Objects
}

func (c *Cluster) unreadableText() string {
	u := c.in.Unreadable
	text := count(u.Objects, "object") + " cannot be read"
	if !u.Complete {
		text = "at least " + text
	}
	if len(u.Drives) > 0 {
		text += " without " + enumerate("drive", numbers(u.Drives))
	}
	return text
}

func (a *advisor) unreadableFaults() []finding {
	if a.unreadable() == 0 {
		return nil
	}
	return []finding{critical(admin.KindUnreadable, "objects", a.unreadableText(),
		step{Text: "Do not replace, remove or wipe a drive that can return. List the objects, with the drives that would save them", Command: "objstore admin lost"},
		say("If those drives will never return, replacing them or their node with --abandon-shards accepts the loss."))}
}

func (a *advisor) lostFaults() []finding {
	if a.info.Repair.Lost == 0 {
		return nil
	}
	return []finding{critical(admin.KindLost, "objects", count(a.info.Repair.Lost, "shard")+" cannot be rebuilt, so some objects are unreadable",
		step{Text: "Do not replace or wipe any drive that can return. List the objects", Command: "objstore admin lost"},
		step{Text: "Then inspect each", Command: "objstore admin object BUCKET/KEY"})}
}

func (a *advisor) repairFaults() []finding {
	if a.info.Repair.Pending == 0 {
		return nil
	}
	return []finding{degraded(admin.KindRepair, "objects", "repair is pending for "+count(a.info.Repair.Pending, "shard"),
		a.repairStep())}
}
