package unfinished

import "testing"

func FuzzListOfUploads(f *testing.F) {
	for _, content := range []string{
		`<EncodingType>url</EncodingType><Upload><Key>a+%01</Key><UploadId>2</UploadId></Upload>`,
		`<Upload><Key>a</Key></Upload>`,
		`<Upload><UploadId>2</UploadId></Upload>`,
		`<IsTruncated>true</IsTruncated>`,
		`<IsTruncated>true</IsTruncated><Upload><Key>a</Key><UploadId>1</UploadId></Upload>`,
	} {
		f.Add("<ListMultipartUploadsResult>" + content + "</ListMultipartUploadsResult>")
	}
	f.Fuzz(func(t *testing.T, document string) {
		after := Upload{Key: "a", ID: "1"}
		page, more, _ := parseUploads([]byte(document), after)
		if more && (len(page) == 0 || page[len(page)-1] == after) {
			t.Error("the listing would never end")
		}
		for _, u := range page {
			if u.Key == "" || u.ID == "" {
				t.Errorf("the abort of %+v would be a plain DELETE", u)
			}
		}
	})
}

func FuzzListOfParts(f *testing.F) {
	for _, next := range []string{"", "7", "8"} {
		f.Add("<ListPartsResult><IsTruncated>true</IsTruncated><NextPartNumberMarker>" + next + "</NextPartNumberMarker></ListPartsResult>")
	}
	f.Fuzz(func(t *testing.T, document string) {
		if next, _ := new(Upload).addParts([]byte(document), 7); next != 0 && next <= 7 {
			t.Errorf("the page after part 7 is followed by the one after part %d", next)
		}
	})
}
