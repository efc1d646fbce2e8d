package admin

import (
	"net/http"

	"objstore/internal/edge/sigv4"
)

// NewTransportClient returns a client that sends its requests through transport. endpoint has the form http[s]://HOST[:PORT].
func NewTransportClient(transport http.RoundTripper, endpoint, accessKey, secretKey, region string) *Client {
	return &Client{endpoints: []string{endpoint}, signer: sigv4.New(accessKey, secretKey, region, Service), http: &http.Client{Transport: transport}}
}
