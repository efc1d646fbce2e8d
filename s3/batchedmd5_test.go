package s3

import (
	"fmt"
	"sync"
	"testing"
)

func TestConcurrentUploadsGetAndVerifyTheirOwnMD5(t *testing.T) {
	ts, data := startEngine(t), random(3*minBatchedMD5)
	var wg sync.WaitGroup
	for i := range 12 {
		body, key := data[i*150_001:], fmt.Sprint("/bucket/", i)
		promised, wrong := body, i%4 == 3
		if wrong {
			promised = nil
		}
		wg.Go(func() {
			a := ts.do(t, "PUT", key, body, "Content-MD5", md5B64(promised))
			if !wrong {
				checkETag(t, key+" "+a.code(), a.Header.Get("Etag"), body, false)
			} else if a.code() != "BadDigest" {
				t.Errorf("%s with a wrong MD5: %s", key, a.code())
			}
		})
	}
	wg.Wait()
}
