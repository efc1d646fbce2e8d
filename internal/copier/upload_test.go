package copier

// transferTests are the cases of TestAgainstRealStores that concern how one version travels.
var transferTests = map[string]func(*rig){
	"transfer: encoded metadata": keepsEncodedMetadata,
	"transfer: full metadata":    stampsFullMetadata,
	"transfer: default key":      usesTheDefaultKey,
}

func (s *site) hasUploads(prefix string, want int) {
	s.Helper()
	if got := s.uploads(prefix); got != want {
		s.Fatalf("%d uploads are open, want %d", got, want)
	}
}
