package httpserver

import "objstore/iam"

// AuthorizeCreation decides an action of a request that creates a bucket through the admin port.
func (p adminPermit) AuthorizeCreation(action, bucket string) error {
	req := &iam.Request{Action: action, Bucket: bucket, Context: requestContext{p.r}, Creating: bucket != ""}
	return p.authority.Authorize(p.r.Context(), p.who, req)
}
