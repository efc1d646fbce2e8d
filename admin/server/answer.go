package server

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"objstore/admin"
)

const (
	answerPartBytes = 32 << 10
	answerTimeout   = maxProfileTime + time.Minute // for a whole answer that is no stream
)

// stallWriter drops a client that stops reading, so that its request frees what it holds. A
// ResponseWriter without deadlines, such as the console's buffer, cannot stall.
type stallWriter struct {
	http.ResponseWriter
	end time.Time
}

func newStallWriter(w http.ResponseWriter) stallWriter {
	return stallWriter{w, time.Now().Add(answerTimeout)}
}

func (s stallWriter) Write(p []byte) (written int, _ error) {
	control := http.NewResponseController(s.ResponseWriter)
	for part := range slices.Chunk(p, answerPartBytes) {
		_ = control.SetWriteDeadline(time.Now().Add(min(stallTimeout, time.Until(s.end))))
		n, err := s.ResponseWriter.Write(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	_ = control.SetWriteDeadline(s.end) // HTTP/2 ends a stream at the deadline even between writes
	return written, nil
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	answer, err := newJSONAnswer(v)
	if err != nil {
		writeJSON(w, http.StatusInternalServerError, admin.Error{Kind: "internal", Message: "the answer has no JSON form"})
		return
	}
	w.Header().Set("Content-Type", contentTypeJSON)
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_ = answer.writeTo(newStallWriter(w)) // the client has left, or finds the document incomplete
}

// jsonAnswer produces the text of json.MarshalIndent without holding it. encoding/json keeps a
// whole document in memory three times over, and the list of all buckets has 40 MB. So a struct is
// encoded with only the first item of each of its lists, and the other items are inserted while
// that outline is written.
type jsonAnswer struct {
	outline []byte
	lists   []jsonList // in the order of the outline
}

type jsonList struct {
	name  string
	items reflect.Value
}

func newJSONAnswer(v any) (a jsonAnswer, err error) {
	if whole := reflect.ValueOf(v); whole.Kind() == reflect.Struct && !marshalsItself(v) {
		short := reflect.New(whole.Type()).Elem()
		short.Set(whole)
		for field, items := range whole.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if name != "" && name != "-" && items.Kind() == reflect.Slice && items.Len() > 1 &&
				field.Type.Elem().Kind() == reflect.Struct && !marshalsItself(items.Interface()) {
				a.lists = append(a.lists, jsonList{name, items})
				short.FieldByIndex(field.Index).SetLen(1)
			}
		}
		v = short.Interface()
	}
	a.outline, err = json.MarshalIndent(v, "", "  ")
	return a, err
}

func marshalsItself(v any) bool {
	_, ok := v.(json.Marshaler)
	return ok
}

func (a jsonAnswer) writeTo(w io.Writer) error {
	const itemIndent = "    "
	var part bytes.Buffer
	encoder := json.NewEncoder(&part)
	encoder.SetIndent(itemIndent, "  ")
	rest := a.outline
	for _, list := range a.lists {
		// No string has a raw line break, so the indentation identifies the struct's own fields.
		end := bytes.Index(rest, []byte("\n  \""+list.name+"\": ["))
		end += bytes.Index(rest[end:], []byte("\n  ]"))
		part.Write(rest[:end])
		rest = rest[end:]
		for i := 1; i < list.items.Len(); i++ {
			part.WriteString(",\n" + itemIndent)
			if err := encoder.Encode(list.items.Index(i).Addr().Interface()); err != nil {
				return err
			}
			part.Truncate(part.Len() - len("\n"))
			if part.Len() < answerPartBytes {
				continue
			}
			if _, err := part.WriteTo(w); err != nil {
				return err
			}
		}
	}
	_, err := w.Write(slices.Concat(part.Bytes(), rest, []byte("\n")))
	return err
}
