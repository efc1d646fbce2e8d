// Package auth verifies AWS Signature Version 4: in the Authorization header, in a presigned query, and in every
// streaming form of a signed body. One gate stands before all handlers: a request that Verify does not grant reaches
// none of them, and what Verify does not know it refuses. Signature Version 2 is optional.
//
// It must not import the engine or the handlers; it knows requests, keys and clocks. A Verifier is safe for concurrent
// use; a Grant and a ChunkReader belong to one request.
//
// Rules: https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-authenticating-requests.html
//
//	mode.go       the modes of x-amz-content-sha256
//	query.go      the query string, parsed once for the signature and for the handlers
//	credential.go the Authorization header and the presigned parameters
//	canonical.go  the canonical request
//	coverage.go   the headers that a signature must cover, and those that proxies add or remove
//	key.go        derived signing keys and their bounded cache
//	verify.go     the gate
//	identify.go   the caller's secret and identity, and session tokens
//	form.go       the signature of a POST upload
//	sts.go        requests signed for STS
//	scheme.go     which signature version a request uses
//	payload.go    requests without x-amz-content-sha256
//	sigv2.go      Signature Version 2; sigv2_canonical.go builds its string to sign
//	chunk.go      aws-chunked bodies
package auth
