package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"objstore/client"
	"objstore/cmd/objstore/devcluster"
	"objstore/internal/base/parse"
)

// clientFlags defines the flags that configure reads.
func (o *cpOptions) clientFlags(c *cobra.Command) {
	o.flags(c, "S3")
	f := c.Flags()
	o.allAddresses, f.Lookup("all-addresses").DefValue = true, "true"
	f.Var(f.Lookup("endpoint").Value, "endpoint-url", "the `URL` of --endpoint, as AWS clients name it")
	parse.Var(f, &o.profile, "profile", "", parse.Name, "`name` of the AWS profile (default: AWS_PROFILE)")
	parse.Var(f, &o.region, "region", "", parse.Name, "`name` of the region (default: AWS_REGION, or the profile's)")
	parse.Var(f, &o.caBundle, "ca-bundle", "", parse.Path, "trust the CAs in this PEM `file` (default: AWS_CA_BUNDLE, or the profile's)")
}

// configure sets up the client. As in the AWS CLI, the profile's endpoint applies also to a key from the variables.
func (o *cpOptions) configure(e env) error {
	nodes, err := parse.List(parse.Endpoint("9000"))(strings.Join(strings.Fields(e.get("OBJSTORE_ENDPOINTS")), ","))
	if err != nil {
		return fmt.Errorf("OBJSTORE_ENDPOINTS: %w", err)
	}
	variable := first(e.get("AWS_ENDPOINT_URL_S3"), e.get("AWS_ENDPOINT_URL"))
	if o.dir == "" {
		if e, err = o.withProfile(e); err != nil {
			return err
		}
	}
	e = e.with("AWS_ENDPOINT_URL", first(e.get("AWS_ENDPOINT_URL"), strings.Join(nodes, ",")))
	e = e.with("AWS_REGION", first(o.region, e.get("AWS_REGION")))
	o.caBundle = first(o.caBundle, e.get("AWS_CA_BUNDLE"))
	cfg := &o.run.Client
	r, err := o.resolve(e)
	if err == nil {
		cfg.AccessKey, cfg.SecretKey = r.accessKey, r.secretKey
		cfg.SessionToken = r.sessionToken
	} else if o.webIdentity != nil && errors.Is(err, errNoCredentials) {
		cfg.WebIdentity = o.webIdentity
	} else {
		return err
	}
	if r.fetch != nil {
		cfg.Credentials = &client.CredentialSource{Fetch: func(ctx context.Context) (client.Credentials, error) {
			c, err := r.fetch(ctx)
			return client.Credentials(c), err
		}}
	}
	cfg.Region, cfg.AllAddresses = r.region, o.allAddresses
	o.chooseNodes(r.s3, nodes, variable != "" && o.endpoint == "" && o.dir == "")
	if on, err := parse.Switch(first(e.get("OBJSTORE_RDMA"), "on")); err == nil && !on {
		cfg.HTTPOnly = true
	}
	if len(r.pins) > 0 && cfg.Endpoint == r.s3[0] && o.run.Nodes == "" {
		cfg.TLS = r.tlsConfig(cfg.Endpoint)
		return nil
	}
	cfg.RootCAs, err = o.readCABundle(e, strings.Split(cfg.Endpoint+","+o.run.Nodes, ","))
	return err
}

// chooseNodes widens one endpoint to the listed nodes of its cluster, by the Python package's rules.
// An endpoint from a flag or a profile may be another cluster's, so it must be in the list.
func (o *cpOptions) chooseNodes(endpoints, nodes []string, fromVariable bool) {
	o.run.Client.Endpoint = strings.Join(endpoints, ",")
	if len(endpoints) != 1 {
		return
	}
	if dev, err := devcluster.ReadWhere(devDir); err == nil && len(nodes) == 0 && dev.SecretKey == o.run.Client.SecretKey && dev.SecretKey != "" {
		nodes, fromVariable = dev.S3, false
	}
	if strings.HasPrefix(endpoints[0], "https:") {
		nodes = slices.DeleteFunc(nodes, func(node string) bool { return !strings.HasPrefix(node, "https:") })
	}
	if slices.Contains(nodes, endpoints[0]) {
		o.run.Client.Endpoint = strings.Join(nodes, ",")
	} else if fromVariable {
		o.run.Nodes = strings.Join(nodes, ",")
	}
}
