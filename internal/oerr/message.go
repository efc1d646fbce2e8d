package oerr

import "strings"

// Message is err's text for people: without the operations, which are names of code.
func Message(err error) string {
	if err == nil {
		return ""
	}
	var causes []error
	switch e := err.(type) {
	case *Error:
		if e.Err == nil {
			return strings.ReplaceAll(e.Kind.String(), "_", " ")
		}
		return Message(e.Err)
	case interface{ Unwrap() error }:
		causes = []error{e.Unwrap()}
	case interface{ Unwrap() []error }:
		causes = e.Unwrap()
	}
	text := err.Error()
	for _, cause := range causes {
		if cause != nil {
			text = strings.Replace(text, cause.Error(), Message(cause), 1)
		}
	}
	return text
}

// Earlier is the message for a retried request whose refusal is known only by its kind.
func (k Kind) Earlier() string {
	return "an earlier attempt of this request was refused: " + Message(E("", k, nil))
}
