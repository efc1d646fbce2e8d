// Package recovery implements objstore recover, which restarts the Raft groups that have lost their
// majority (docs/decisions/0012-offline-recovery.md).
//
// A recovery takes this path:
//
//  1. Before the disaster, package backupsvc has written a backup while the cluster served.
//  2. Every surviving node is stopped, and opens its folders as a Node (node.go, salvage.go,
//     steps.go). One of them coordinates, and the others wait for it (peer.go).
//  3. The coordinator collects their reports (survey.go), reads the backup (backup.go), and makes a
//     plan (plan.go, keys.go, print.go).
//  4. It applies the plan in rounds (apply.go). Nothing is written before the first round.
//  5. Once the nodes run again, lossreport/service.go reports what may be lost.
//
// A plan depends only on what the folders hold, so an interrupted recovery is simply run again.
package recovery
