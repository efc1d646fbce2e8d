package replicator

import (
	"objstore/copier"
	"objstore/metadata"
	"objstore/replication/internal/delivery"
	"objstore/s3"
)

// sourceURL is the address of requests that never leave the process.
const sourceURL = "http://source.invalid"

// source returns the endpoint that reads a bucket with the rights of its rule's author.
func (s *Service) source(sub *delivery.Subscription, state *metadata.ReplicationState, dest *destination) copier.Endpoint {
	reader := &s3.LocalReader{Handler: s.deps.S3(), UserID: state.Rule.Author, Bucket: sub.BucketName, BucketID: sub.Bucket,
		Secure: dest.secure(), Origin: sub.Subscriber.Origin}
	return copier.Endpoint{URL: sourceURL, Region: s.deps.Region, Anonymous: true, Transport: reader}
}
