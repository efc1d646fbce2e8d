// Package membership makes a node a member of its cluster and tracks the other members. Exported
// methods are safe for concurrent use.
//
// A new node joins like this:
//
//  1. Establish (identity.go) finds only empty folders. firststart/join.go saves a join request and
//     sends it to a member, whose Admitter answers it (admit.go).
//  2. firststart/plan.go writes the new identity to the folders. Later starts only read it.
//  3. startguard/run.go has the other nodes accept this process as the only one of its node.
//  4. Member registers the start in group 0, and resolves the other nodes' addresses (member.go).
//     rack.go records the node's rack, and gossip.go hears which nodes are up.
//
// removed.go stops a node that was removed.
package membership
