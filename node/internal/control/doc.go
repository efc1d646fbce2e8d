// Package control is a node's control plane: it answers the admin API and the health probes, and
// starts the moves of data.
//
// Any node answers, and none stores anything of its own. A Service reads the cluster map, asks every
// member for its report, has package condition judge them, and proposes changes to group 0. Its
// exported methods are safe for concurrent use.
//
// For example, a drain enters through layout.go. survey.go gathers the reports, and drain.go has the
// drive marked in group 0 if the cluster can do without it. On that group's leader, rebalancer.go then
// starts the moves, which package repair carries out. Package auditlog records who asked.
//
//	service.go            the dependencies
//	report.go, links.go   this node's report; survey.go gathers those of all nodes
//	info.go, metrics.go   admin info and the cluster-wide metrics
//	probe.go              the liveness, readiness and cluster probes; stop.go asks whether nodes may stop
//	drive.go, driveadd.go the tasks of one drive; replace.go has join tokens and replacements
//	layout.go             layout changes: drain.go, remove.go, pause.go, profile.go, selection.go
//	retire.go             retires profiles; olddata.go finds how much data the older ones hold
//	parity.go             gives parity to a cluster that gains its third node
//	rebalancer.go         starts moves; movestatus.go and moveplan.go report them
//	lost.go               lists lost objects, with those that unreadable.go finds
//	object.go, buckets.go the shards of an object; the usage and quotas of buckets
//	upgrade.go            the format level; upgradepeer.go has its internode calls
package control
