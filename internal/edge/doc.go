// Package edge groups the parts of the S3 edge that package s3 shares with clients, the node or
// background work. It has no code of its own.
//
// A GET meets them in this order:
//
//  1. Our own clients sign it with sigv4/sign.go. Package batchget encodes a request for many keys.
//  2. On the node, package forwarded decides which address sent it.
//  3. pace/writer.go sends an HTTP body at the client's pace. For RDMA, clientwait/guard.go permits
//     access to the client's memory only while the client waits.
//  4. Package meter counts the request.
//
// Package arn has the names by which a bucket's rules refer to targets.
package edge
