package iam

import (
	"reflect"
	"testing"
)

func FuzzDecodeClaims(f *testing.F) {
	f.Add((&claims{key: keyRef{accessKey: "key", userID: RootID}, secret: "secret", expires: 1, policyNames: []string{"p"}}).encode())
	f.Add((&claims{key: keyRef{role: "role"}, subject: "pod", policyNames: []string{"p"}}).encode())
	f.Add([]byte{tokenVersion, 200})
	f.Fuzz(func(t *testing.T, data []byte) {
		if c, ok := decodeClaims(data); ok {
			if again, ok := decodeClaims(c.encode()); !ok || !reflect.DeepEqual(c, again) {
				t.Fatalf("%+v became %+v", c, again)
			}
		}
	})
}
