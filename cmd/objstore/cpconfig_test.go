package main

import (
	"os"
	"strings"
	"testing"
)

func TestCpChoosesKeysAndNodesAsOtherClientsDo(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"config": "[profile p]\r\nendpoint_url = http://p\r\n[profile s]\nservices = x\nendpoint_url = http://p\n" +
			"[services x]\ns3 =\n  endpoint_url = http://s\n[profile role]\nrole_arn = r\nsource_profile = p\n" +
			"[profile web]\nrole_arn = r\nweb_identity_token_file = f\n",
		"keys": "[default]\naws_access_key_id=D\naws_secret_access_key=secret\n[p]\naws_access_key_id=P\naws_secret_access_key=secret",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const keys, nodes = "AWS_ACCESS_KEY_ID=E AWS_SECRET_ACCESS_KEY=secret ", "OBJSTORE_ENDPOINTS=http://a,http://b "
	for _, test := range []struct{ environ, profile, endpoint, want string }{
		{want: "<D http://127.0.0.1:9000 >"},
		{environ: "AWS_PROFILE=p", want: "<P http://p >"},
		{environ: keys + "AWS_PROFILE=s", want: "<E http://s >"},
		{environ: keys + "AWS_ENDPOINT_URL=http://e", profile: "p", want: "<P http://e >"},
		{environ: keys, profile: "web", want: "< http://127.0.0.1:9000 >"},
		{environ: nodes, want: "<D http://a,http://b >"},
		{environ: nodes, endpoint: "http://b", want: "<D http://a,http://b >"},
		{environ: nodes, profile: "p", want: "<P http://p >"},
		{environ: nodes + "AWS_ENDPOINT_URL=http://e", endpoint: "http://c", want: "<D http://c >"},
		{environ: nodes + "AWS_ENDPOINT_URL=http://e", want: "<D http://e http://a,http://b>"},
		{environ: nodes + "AWS_ENDPOINT_URL=https://e", want: "<D https://e >"},
		{environ: keys, profile: "s", want: "no credentials"},
		{profile: "role", want: "--credential-process"},
		{profile: "absent", want: `no profile "absent"`},
	} {
		o := &cpOptions{access: access{profile: test.profile, endpoint: test.endpoint}}
		err := o.configure(env{environ: strings.Fields("AWS_CONFIG_FILE=config AWS_SHARED_CREDENTIALS_FILE=keys " + test.environ)})
		got := "<" + o.run.Client.AccessKey + " " + o.run.Client.Endpoint + " " + o.run.Nodes + ">"
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%+v: got %s", test, got)
		}
	}
}
