package ui

import (
	"cmp"
	"encoding/xml"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// AssumeRole exchanges a provider's token for a session, with the unsigned STS request that any
// client would send. It needs no viewer. A refusal is an [*Error].
func (c *Call) AssumeRole(roleARN, idToken string, seconds int64) (accessKey, sessionToken string, _ error) {
	form := url.Values{"Action": {"AssumeRoleWithWebIdentity"}, "RoleArn": {roleARN}, "RoleSessionName": {"console"},
		"DurationSeconds": {strconv.FormatInt(seconds, 10)}, "WebIdentityToken": {idToken}}
	r, err := http.NewRequestWithContext(c.R.Context(), http.MethodPost, "http://"+localHost+"/", strings.NewReader(form.Encode()))
	if err != nil {
		return "", "", err
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := handlerTransport{c, c.Backend.S3}.exchange(r)
	if err != nil {
		return "", "", err
	}
	var answer struct {
		AccessKey string `xml:"AssumeRoleWithWebIdentityResult>Credentials>AccessKeyId"`
		Token     string `xml:"AssumeRoleWithWebIdentityResult>Credentials>SessionToken"`
		Code      string `xml:"Error>Code"`
		Message   string `xml:"Error>Message"`
	}
	err = xml.Unmarshal(response.body.Bytes(), &answer)
	if response.status != http.StatusOK {
		return "", "", &Error{Status: response.status, Code: answer.Code,
			Message: "The cluster refused the role: " + cmp.Or(answer.Message, http.StatusText(response.status))}
	}
	return answer.AccessKey, answer.Token, err
}
