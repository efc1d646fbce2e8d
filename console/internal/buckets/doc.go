// Package buckets is the console's section for buckets and their objects. Package transfer uploads, downloads and shares.
//
//	section.go    the routes
//	buckets.go    the list of buckets; creating one and opening one by name
//	settings.go   one bucket's settings; changing them and deleting the bucket
//	policy.go     the bucket's policy
//	lifecycle.go  its lifecycle rules; ruletext.go puts one into words
//	rule.go       the editor of one rule; ruleform.go has its fields
//	edit.go       what the two editors share
//	usage.go      usage figures, which may be incomplete or unknown
//	uploads.go    unfinished uploads, and aborting them
//	objects.go    a folder's listing
//	object.go     one object's details and versions
//	encryption.go how objects and buckets are encrypted
//	entry.go      a row of either page, and the actions that it offers
//	delete.go     deleting and restoring objects
//	folder.go     deleting a folder; folderstep.go does the work
//	foldersize.go a folder's size
//	list.go       S3 listings
//	pager.go      the links between the pages of an S3 listing
//
// A browser changes line breaks in form fields, so a key travels either in a URL or URL-encoded in a field.
//
// A page has 100 rows and costs at most two list requests, whatever the bucket's size. A selection covers at most
// one page. A form names what its page showed, and changes nothing if a write has replaced that.
// No delete bypasses governance retention. Restore copies an old version of up to 5 GiB.
// Names show control characters as escapes, and spaces at their ends as a visible symbol.
package buckets
