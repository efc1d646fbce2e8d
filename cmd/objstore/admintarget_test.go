package main

import (
	"strings"
	"testing"

	"objstore/admin"
)

func TestTargetKeyFiles(t *testing.T) {
	access := admin.TargetKey{AccessKey: "a", SecretKey: "hunter2"}
	const creds = "-----BEGIN USER NKEY SEED-----\nhunter2\n------END USER NKEY SEED------\n"
	for text, want := range map[string]admin.TargetKey{
		`{"access_key":"a","secret_key":"hunter2","user":"dr"}`:                  access,
		`{"user":{"name":"dr"},"key":{"access_key":"a","secret_key":"hunter2"}}`: access,
		`{"status":"success","accessKey":"a","secretKey":"hunter2"}`:             access,
		`{"AccessKey":{"AccessKeyId":"a","SecretAccessKey":"hunter2"}}`:          access,
		"export AWS_ACCESS_KEY_ID=a\r\nexport AWS_SECRET_ACCESS_KEY=hunter2\r\n": access,
		"Bearer hunter2\r\n":                {Token: "hunter2"},
		`{"token":"hunter2"}`:               {Token: "hunter2"},
		`{"user":"u","password":"hunter2"}`: {User: "u", Password: "hunter2"},
		creds:                               {Creds: creds},

		`{"AccessKeyId":"a","SecretAccessKey":"hunter2","SessionToken":"t"}`: {},
		`{"token":hunter2}`: {},

		"'${hunter2} # a'":                     {Token: "${hunter2} # a"},
		"hunter2#a&b==":                        {Token: "hunter2#a&b=="},
		`{"user":"u","password":"$hunter2 #"}`: {User: "u", Password: "$hunter2 #"},
		`{"accessKey":"a","secretKey":"hunter2","expiration":"2140-01-01T00:00:00Z"}`: access,
		`{"accessKey":"a","secretKey":"hunter2","expiration":"2020-01-01T00:00:00Z"}`: {},
		`{"access_key":"a","secret_key":"hunter2","session_token":"t"}`:               {},
		`{"user":"u","password":"${hunter2}"}`:                                        {},
		"AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=$hunter2":                         {},

		"${hunter2}": {}, "Bearer $hunter2": {}, "hunter2 # staging": {}, "TOKEN=hunter2": {}, "export TOKEN=hunter2": {}, "''": {},

		"u\nhunter2": {},
	} {
		got, _, err := readTargetKey(text)
		if got != want || (err != nil) != (want == admin.TargetKey{}) || (err != nil && strings.Contains(err.Error(), "hunter2")) {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
	}
}

func FuzzReadTargetKey(f *testing.F) {
	f.Add(`{"key":{"access_key":"a","secret_key":"`, `"}}`)
	f.Fuzz(func(t *testing.T, before, after string) {
		if _, _, err := readTargetKey(before + "hunter2" + after); err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Error(err)
		}
	})
}

func TestTargetRates(t *testing.T) {
	for text, want := range map[string]int64{"100MiB": 100 << 20, "1 GB/s": 1e9, "off": 0, "0": 0, "100": -1, "1Gb/s": -1, "1Gbit": -1} {
		if got, err := readRate(text); (err != nil) != (want < 0) || (err == nil && *got != want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
