package form

import (
	"encoding/base64"
	"io"
	"maps"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"objstore/s3/apierr"
)

const (
	contentType = "multipart/form-data; boundary=b"
	end         = "--b--\r\n"
)

func field(name, value string) string {
	return "--b\r\nContent-Disposition: form-data; name=\"" + name + "\"\r\n\r\n" + value + "\r\n"
}

func file(name, content string) string { return field(`file"; filename="`+name, content) }

func open(body string) (*Form, error) {
	return Open(strings.NewReader(body), int64(len(body)), contentType)
}

func code(err error) string {
	if err == nil {
		return ""
	}
	return apierr.From(err).Code.String()
}

func TestFilenameIsTheLastElementOfItsPath(t *testing.T) {
	for path, want := range map[string]string{"a.txt": "a.txt", `C:\dir\a.txt`: "a.txt", "../../a.txt": "a.txt", "dir/": "", "": "", "${filename}": "${filename}"} {
		f, err := open(field("KEY", "in/${filename}") + file(path, "data") + end)
		if err != nil || f.Fields["key"] != "in/"+want {
			t.Errorf("%q: %+v, %v", path, f, err)
		}
	}
}

func TestMalformedFormsAreRefused(t *testing.T) {
	const tooLarge = "MaxPostPreDataLengthExceededError"
	upload := file("a", "data") + end
	for _, c := range [][2]string{
		{"MalformedPOSTRequest", ""},
		{"MalformedPOSTRequest", "key=a"},
		{"MalformedPOSTRequest", strings.Replace(upload, "\r\n", strings.Repeat("\r\na: b", maxHeaderLines)+"\r\n", 1)},
		{"", strings.Replace(upload, "\r\n", strings.Repeat("\r\na: b", maxHeaderLines-1)+"\r\n", 1)},
		{"", field("text", strings.Repeat("--bb\r\n", 100)) + upload},
		{"MalformedPOSTRequest", field("key", "a")},
		{"MalformedPOSTRequest", field("", "a") + upload},
		{"InvalidArgument", field("key", "a") + end},
		{"InvalidArgument", field("key", "a") + field("Key", "a") + upload},
		{tooLarge, field("a", strings.Repeat("x", MaxFields)) + upload},
		{tooLarge, strings.Repeat("preamble\r\n", MaxFields/10) + upload},
		{tooLarge, field(strings.Repeat("x", MaxFields), "") + upload},
		{tooLarge, field("a", strings.Repeat("${filename}", 1000)) + file(strings.Repeat("x", 1000), "") + end},
	} {
		if _, err := open(c[1]); code(err) != c[0] {
			t.Errorf("%.100q: %v, expected %s", c[1], err, c[0])
		}
	}
	if _, err := Open(strings.NewReader(upload), int64(len(upload)), "multipart/form-data"); code(err) != "MalformedPOSTRequest" {
		t.Errorf("no boundary: %v", err)
	}
}

func TestFieldsMayFillTheirLimitExactly(t *testing.T) {
	content := strings.Repeat("0123456789", 20000)
	room := MaxFields - len(field("a", "")+file("a", "")) + len("\r\n")
	for size := room - 3; size <= room+3; size++ {
		f, err := open(field("a", strings.Repeat("x", size)) + file("a", content) + end)
		if (err != nil) != (size > room) {
			t.Fatalf("%d bytes over the limit: %v", size-room, err)
		}
		if err == nil {
			if got, err := io.ReadAll(f); err != nil || string(got) != content {
				t.Fatalf("%d bytes over the limit: read %d bytes, %v", size-room, len(got), err)
			}
		}
	}
}

func FuzzForm(f *testing.F) {
	f.Add(field("key", "${filename}") + file("a", "data\r\n--") + field("submit", "") + end)
	f.Add(file("", "") + end)
	f.Fuzz(func(t *testing.T, body string) {
		form, err := open(body)
		if err != nil {
			if status := apierr.From(err).Code.Status(); status != 400 {
				t.Fatalf("status %d: %v", status, err)
			}
			return
		}
		content, err := io.ReadAll(form)
		if err == nil && (int64(len(content)) < form.MinSize || (!strings.Contains(body, string(content)+"\r\n--b") && !strings.Contains(body, string(content)+"\n--b"))) {
			t.Fatalf("the file %q does not end at a boundary", content)
		}
	})
}

func TestFileDoesNotDependOnHowTheBodyArrives(t *testing.T) {
	content := strings.Repeat("\r\n--a\r\n-", 12000)
	body := field("key", "a") + file("a", content) + field("submit", "Upload") + end
	for _, wrap := range []func(io.Reader) io.Reader{iotest.OneByteReader, iotest.HalfReader, iotest.DataErrReader} {
		f, err := Open(wrap(strings.NewReader(body)), int64(len(body)), contentType)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(f); err != nil || string(got) != content || f.MinSize == 0 {
			t.Fatalf("read %d bytes of at least %d: %v", len(got), f.MinSize, err)
		}
	}
}

func parseText(document string) (*Policy, error) {
	return ParsePolicy(base64.StdEncoding.EncodeToString([]byte(document)))
}

func withConditions(conditions string) string {
	return `{"expiration": "2030-01-01T00:00:00.000Z", "conditions": [` + conditions + `]}`
}

func TestInvalidPoliciesAreRefused(t *testing.T) {
	documents := []string{"", "null", "[]", `{"conditions": []}`, `{"expiration": null, "conditions": []}`, `{"expiration": "2030-01-01T00:00:00Z"}`,
		`{"expiration": "2030-01-01 00:00:00+00:00", "conditions": []}`, withConditions("") + "x",
		strings.Replace(withConditions(""), "expiration", "Expiration", 1), strings.Replace(withConditions(""), "conditions", "Conditions", 1),
		strings.Replace(withConditions(""), "{", `{"condition": [],`, 1)}
	for _, condition := range []string{"{}", "[]", "null", `"key"`, `{"a": "1", "b": "2"}`, `{"a": null}`, `{"a": ["1"]}`, `["eq", "$a"]`, `["eq", "a", "1"]`,
		`["eq", "$a", null]`, `["eq", "$a", "1", "2"]`, `["in", "$a", "1"]`, `["content-length-range", 0]`, `["content-length-range", -1, 0]`,
		`["content-length-range", 2, 1]`, `["content-length-range", 0, 1.5]`, `["content-length-range", 0, "NaN"]`} {
		documents = append(documents, withConditions(condition))
	}
	for _, document := range documents {
		if _, err := parseText(document); code(err) != "InvalidPolicyDocument" {
			t.Errorf("%s: %v", document, err)
		}
	}
	if _, err := ParsePolicy(base64.StdEncoding.EncodeToString([]byte("\uFEFF" + withConditions("")))); err != nil {
		t.Errorf("with a byte order mark: %v", err)
	}
	if _, err := ParsePolicy(withConditions("")); code(err) != "InvalidPolicyDocument" {
		t.Errorf("not base64: %v", err)
	}
}

func TestPolicyChecksEveryField(t *testing.T) {
	p, err := parseText(withConditions(`{"Bucket": "b"}, ["Starts-With", "$Key", "\$in\\$/"], ["eq", "$success_action_status", 201],
		["starts-with", "$Content-Type", "image/"], ["starts-with", "$x-amz-meta-note", ""], {"x-amz-security-token": "secret"},
		["content-length-range", "1", 1e3], ["content-length-range", 0, 2000]`))
	if err != nil || p.MinSize != 1 || p.MaxSize != 1000 {
		t.Fatalf("%+v, %v", p, err)
	}
	expiration := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	valid := map[string]string{"bucket": "b", "key": `$in\$/a`, "success_action_status": "201", "content-type": "image/png, image/gif",
		"x-amz-security-token": "secret", "policy": "", "x-amz-signature": "", "x-ignore-a": "1"}
	if err := p.Check(valid, expiration); err != nil {
		t.Fatal(err)
	}
	if err := p.Check(valid, expiration.Add(time.Second)); code(err) != "AccessDenied" {
		t.Errorf("after the expiration: %v", err)
	}
	for name, value := range map[string]string{"bucket": "B", "key": "$in/a", "success_action_status": "", "content-type": "image/png,text/html",
		"x-amz-meta-other": "", "x-amz-security-token": "other"} {
		fields := maps.Clone(valid)
		fields[name] = value
		if value == "" && valid[name] != "" {
			delete(fields, name)
		}
		if err := p.Check(fields, expiration); code(err) != "AccessDenied" || !strings.Contains(err.Error(), name) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s=%q: %v", name, value, err)
		}
	}
}

func FuzzPolicy(f *testing.F) {
	f.Add(withConditions(`{"bucket": "b"}, ["starts-with", "$key", "\$"], ["content-length-range", 0, 10]`))
	f.Fuzz(func(t *testing.T, document string) {
		p, err := parseText(document)
		if err != nil {
			if code(err) != "InvalidPolicyDocument" {
				t.Fatal(err)
			}
			return
		}
		unlisted := "field" + document // longer than any name in the document
		if p.MinSize < 0 || p.MaxSize < 0 || p.Check(map[string]string{unlisted: ""}, time.Time{}) == nil {
			t.Fatalf("%+v", p)
		}
	})
}
