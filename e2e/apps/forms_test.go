package apps

import (
	"encoding/json"

	"objstore/internal/test/testenv"
	"objstore/internal/test/testrand"
)

// testBoto3Forms has curl submit forms that boto3 signed with temporary credentials.
func testBoto3Forms(f *fixture) {
	f.createBucket()
	var forms map[string]struct {
		URL    string            `json:"url"`
		Fields map[string]string `json:"fields"`
	}
	f.check(json.Unmarshal(f.python("boto3_forms.py"), &forms))
	file := testrand.Bytes(3<<20, "form")
	f.writeTree(".", tree{"allowed": file, "denied": []byte("data")})
	for _, form := range forms {
		args := []string{"--silent", "--write-out", "%{http_code}", form.URL}
		for name, value := range form.Fields {
			args = append(args, "--form-string", name+"="+value)
		}
		for name, want := range map[string]string{"allowed": "204", "denied": "AccessDenied"} {
			f.requireContains(f.run(testenv.Program(f, "curl"), append(args, "--form", "file=@"+name, "--form", "submit=Upload")...), want)
		}
	}
	f.requireTree(f.readObjects(""), tree{"s3/allowed": file, "s3v4/allowed": file})
}
