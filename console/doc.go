// Package console serves the web console on the admin port. It has no authority of its own: a page signs ordinary admin and S3
// requests with the signed-in user's key or role session (see package ui).
//
// A second path to the data would need its own authorization, audit log and limits, and they would
// drift apart. So whatever the console shows must exist in one of the two APIs first, and a hidden
// control is only a hint: the API decides. Object contents pass through the console, so the browser
// needs only the admin port, and buckets need no CORS rules. Pages are rendered on the server,
// because templates escape text by default and need no build step.
//
// A session keeps the user's key in the memory of one node, which holds every secret key anyway.
// Temporary credentials in a cookie would stay valid after sign-out, and links signed with them
// would expire with the session.
//
// Deleting an object takes this path:
//
//  1. console.go checks the request's origin, its session and its CSRF token.
//  2. internal/buckets/delete.go reads the form, and asks for an S3 request (internal/ui/s3.go).
//  3. internal/ui/backend.go hands the signed request to the node's S3 handler, which authorizes it
//     like any other.
//  4. internal/ui/call.go redirects the browser, or renders the error.
//
// This package has what all pages share:
//
//	console.go   the routes, and the checks before every handler
//	signin.go    signing in and out, and the cookie
//	signon.go    signing in through an OpenID Connect provider
//	session.go   the table of sessions
//	limiter.go   the limit on failed sign-ins
//	origin.go    which connections may use the console
//
// Apart from ui, the packages in internal are the console's sections. The handler is safe for concurrent use.
//
// The cookie holds only a random session ID. It is HttpOnly and SameSite=Strict, and Secure over HTTPS.
// Every change needs the session's CSRF token and the console's own origin. The content security policy
// allows only the console's scripts and styles, and forbids framing.
//
// Without a quorum, a page that needs one fails after one wait: up to OBJ_RETRY_DEADLINE, or 5 s in the
// access section.
package console
