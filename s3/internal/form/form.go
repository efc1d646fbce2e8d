// Package form reads the multipart form of a POST upload and checks it against its POST policy. It verifies no
// signature and stores nothing. A Form belongs to one request.
//
// Only the fields before the file describe the object; the file part's own Content-Type does not.
// They may have 64 KiB in total, and the server requires them to arrive within 10 s. Their names may
// have any letter case, and each may appear only once.
//
// Rules: https://docs.aws.amazon.com/AmazonS3/latest/API/RESTObjectPOST.html
//
//	form.go    the fields and the file
//	policy.go  the POST policy
//	headerlimit.go  the bound on a part's header
package form

import (
	"bufio"
	"errors"
	"io"
	"mime"
	"mime/multipart"
	"strings"

	"objstore/s3/apierr"
)

const (
	// MaxFields is the size limit, in bytes, of everything before the file's content. S3 allows 20 KiB; session tokens
	// can be larger here.
	MaxFields = 64 << 10
	// MaxTrailer is how many bytes may follow the file's content.
	MaxTrailer = 64 << 10

	filenameVariable = "${filename}"
	readSize         = 32 << 10 // mime/multipart alone would read 4 KiB at a time
)

// Form is a form that has been read up to the start of its file. Read returns the file's content.
type Form struct {
	// Fields holds the fields before the file by lower-case name, with ${filename} expanded.
	Fields map[string]string
	// MinSize is a lower bound of the file's size, which a form does not state. The file is at most
	// MaxFields + MaxTrailer bytes larger.
	MinSize int64

	body *io.LimitedReader
	file *multipart.Part
	size int64 // read so far
}

// Open reads the fields of a body of length bytes. Every error is an *apierr.Error.
func Open(body io.Reader, length int64, contentType string) (*Form, error) {
	mediaType, params, err := mime.ParseMediaType(contentType)
	if mediaType != "multipart/form-data" {
		return nil, apierr.Errorf(apierr.PreconditionFailed, "A POST upload must have the Content-Type multipart/form-data.").
			With("Condition", "Bucket POST must be of the enclosure-type multipart/form-data")
	}
	if err != nil || params["boundary"] == "" {
		return nil, apierr.Errorf(apierr.MalformedPOSTRequest, "The Content-Type of a POST upload needs a boundary.")
	}
	fields := &headerLimit{Reader: body, delimiter: "--" + params["boundary"]}
	f := &Form{Fields: map[string]string{}, body: &io.LimitedReader{R: fields, N: MaxFields}}
	filename, err := f.readFields(multipart.NewReader(f.body, params["boundary"]))
	if err != nil {
		return nil, err
	}
	// The parser may have read ahead, so the file starts at or before this offset.
	offset := MaxFields - f.body.N
	f.body.R, f.body.N = bufio.NewReaderSize(body, readSize), length-offset
	f.MinSize = max(0, length-offset-MaxTrailer)
	return f, f.expand(filename)
}

// readFields reads up to the content of the file and returns the file's name.
func (f *Form) readFields(parts *multipart.Reader) (filename string, err error) {
	for {
		part, err := parts.NextRawPart()
		if err != nil {
			return "", f.fieldError(err)
		}
		_, disposition, _ := mime.ParseMediaType(part.Header.Get("Content-Disposition")) // an invalid one has no name
		name := strings.ToLower(disposition["name"])
		if name == "" {
			return "", apierr.Errorf(apierr.MalformedPOSTRequest, "Each part of the form needs a Content-Disposition header with a name.")
		}
		if name == "file" {
			f.file = part
			path := disposition["filename"]
			return path[strings.LastIndexAny(path, `/\`)+1:], nil
		}
		if _, ok := f.Fields[name]; ok {
			return "", apierr.Errorf(apierr.InvalidArgument, "The form has the field %.64q twice.", name)
		}
		value, err := io.ReadAll(part)
		if err != nil {
			return "", f.fieldError(err)
		}
		f.Fields[name] = string(value)
	}
}

func (f *Form) fieldError(err error) error {
	switch {
	case f.body.N == 0:
		return tooLarge()
	case err == io.EOF: //nolint:errorlint // a wrapped EOF means that the form is cut off
		return apierr.Errorf(apierr.InvalidArgument, "POST requires exactly one file upload per request, in a field named file.").With("ArgumentName", "file")
	}
	return malformed(err)
}

func tooLarge() error {
	return apierr.Errorf(apierr.MaxPostPreDataLengthExceeded, "The fields before the file are larger than %d bytes. The file's field must be named file.", MaxFields)
}

// malformed keeps an error of the connection, and blames the form for every other.
func malformed(err error) error {
	if e, ok := errors.AsType[*apierr.Error](err); ok {
		return e
	}
	return apierr.New(apierr.MalformedPOSTRequest)
}

// expand replaces ${filename} in every field. S3 does so before it checks the policy.
func (f *Form) expand(filename string) error {
	size := 0
	for name, value := range f.Fields {
		size += len(value) + strings.Count(value, filenameVariable)*len(filename)
		if size > MaxFields {
			return tooLarge()
		}
		f.Fields[name] = strings.ReplaceAll(value, filenameVariable, filename)
	}
	return nil
}

// Read reads the file. It returns io.EOF only after the boundary that ends the file and the rest of the request have
// arrived, and only for a file of at least MinSize bytes.
func (f *Form) Read(p []byte) (int, error) {
	n, err := f.file.Read(p)
	f.size += int64(n)
	switch {
	case err == nil:
		return n, nil
	case err != io.EOF: //nolint:errorlint // io.Reader returns io.EOF itself
		return 0, malformed(err)
	case f.size < f.MinSize:
		return 0, apierr.Errorf(apierr.MaxMessageLengthExceeded, "The fields after the file are larger than %d bytes. Send one file, as the last field.", MaxTrailer)
	}
	if _, err := io.Copy(io.Discard, f.body); err != nil {
		return 0, malformed(err)
	}
	return n, io.EOF
}
