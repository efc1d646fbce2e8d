// Package recovery implements objstore recover, which restarts the Raft groups that have lost their
// majority. The best surviving copy of each group may be on any node, and group 0, which knows the
// members, may be lost too.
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
//
// # The plan
//
//   - A group that still has a majority keeps its replicas. Its lost members are retired.
//   - Any other group restarts with one voter: the survivor whose last entry has the highest term, and
//     among those the one with the longest log. It first applies its whole log, because an entry may
//     have been acknowledged although this replica never heard of the commit. A newer backup takes its
//     place. The other replicas are destroyed, because their uncommitted entries may conflict.
//   - Group 0 always restarts, and every survivor gets the same edited rows. The edit fences the lost
//     drives, records the members and marks the recovery as open. While it is open, nodes delete no
//     shards, except those of a refused PUT.
//   - A restarted group gets new replica IDs, and skips terms and indexes. A repeated or later recovery
//     therefore prefers it to every earlier copy. Node numbers, drive numbers and epochs skip ahead
//     too, because the lost nodes may have used some.
//   - Group 0 and each folder record the survivors instead of the lost nodes, which also shuts out
//     nodes that a restored map has never heard of.
//   - The cluster rises to the newest format level, because a cluster below format.Serving does not
//     serve, and its lost nodes would block finalizing. For that reason, such a cluster can be
//     recovered even if every group has a majority.
//
// # Keys
//
// A recovery never returns to keys that were rotated out. It seals an older group 0 under the
// survivors' generation, whose CA key is in node.json for this purpose, and ends any unfinished
// rotation. keys.json remembers the generation if node.json is lost. Without usable keys, every
// survivor derives the same new ones from the backup's secret key. That needs the flag --new-keys:
// survivors that disagree about the need cannot talk to each other, and a mistyped key path must not
// replace the keys of a healthy cluster.
//
// # Alternatives
//
// The price of an offline recovery is that unaffected buckets are down too. The alternatives do not
// fit:
//
//   - Forcing one node to be the whole cluster, as etcd's --force-new-cluster does, fails because no
//     node has every group, and the operator cannot tell which replica is newest.
//   - Recovering while the nodes run, as TiKV does, relies on a working placement driver. Here group 0
//     may be lost as well, and running nodes could delete shards meanwhile.
//   - Collecting and applying with files, as CockroachDB does, makes the operator copy files between
//     all machines twice, and ours would contain group 0's secrets.
//   - A saved plan could not be resumed if a node died between two attempts.
package recovery
