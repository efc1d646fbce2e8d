// An S3 client on NVIDIA's libcuobjclient and libcurl, for host memory. ../client.go drives it.
//
//   driver ENDPOINT      with credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
//
// A request on standard input is "METHOD PATH RANGE SIZE\n" and, except for a GET, SIZE bytes. A
// GET's SIZE is that of its buffer, and RANGE is "-" for none. For each HTTP response, descriptor
// 3 gets "response STATUS REPLY REASON ETAG SIZE\n" and SIZE bytes, with "-" for a missing header.
// The request ends with "done TRANSPORT SIZE\n" and the SIZE bytes that a GET received by RDMA.
// NVIDIA's libraries keep standard output for their messages.
#include <cuobjclient.h>
#include <curl/curl.h>
#include <err.h>

#include <cstring>
#include <string>

namespace {

constexpr size_t buffer_bytes = 16 << 20; // MaxBody in ../client.go
constexpr int rdma_attempts = 2;
constexpr long timeout_seconds = 120; // real clients allow 10, which a busy test machine can exceed

struct Request {
	std::string method, path, range;
	size_t size;
};

struct Response {
	long status;
	std::string reply, transferred, body;
};

class Client {
public:
	Client(const char *endpoint, FILE *results) : endpoint(endpoint), results(results)
	{
		if (!curl || !buffer)
			errx(1, "out of memory");
		if (!cuobj.isConnected())
			errx(1, "libcuobjclient did not start");
		if (cuobj.cuMemObjGetDescriptor(buffer, buffer_bytes) != CU_OBJ_SUCCESS)
			errx(1, "libcuobjclient cannot register memory");
	}

	~Client()
	{
		cuobj.cuMemObjPutDescriptor(buffer);
		free(buffer);
		curl_easy_cleanup(curl);
	}

	// Real clients choose their next step by x-amz-rdma-reply alone, and so does this one.
	void run(const Request &request)
	{
		const bool get = request.method == "GET";
		if (get)
			memset(buffer, 0xa5, request.size); // an earlier body must not pass for this one
		else if (fread(buffer, 1, request.size, stdin) != request.size)
			errx(1, "the request's body is incomplete");

		const bool has_object_data = request.size > 0 && (get || request.method == "PUT");
		for (int i = 0; has_object_data && server_has_rdma && i < rdma_attempts; i++) {
			const Response response = send_with_token(request);
			if (response.reply == "200" || response.reply == "204" || response.reply == "206")
				return finish("rdma", get ? bytes_received(request, response) : 0);
			if (response.reply == "501") // declined: use HTTP for this request
				break;
			if (response.reply == "-") // use HTTP from now on
				server_has_rdma = false;
			// Any other value is a failed transfer: try again with a fresh token.
		}
		send(request, nullptr);
		finish("http", 0);
	}

private:
	Response send_with_token(const Request &request)
	{
		char *token = nullptr;
		const cuObjOpType_t operation = request.method == "GET" ? CUOBJ_GET : CUOBJ_PUT;
		if (cuobj.cuMemObjGetRDMAToken(buffer, request.size, 0, operation, &token) != CU_OBJ_SUCCESS)
			errx(1, "libcuobjclient made no token");
		const Response response = send(request, token);
		cuobj.cuMemObjPutRDMAToken(token);
		return response;
	}

	Response send(const Request &request, const char *token)
	{
		curl_slist *headers = curl_slist_append(nullptr, "x-amz-content-sha256: UNSIGNED-PAYLOAD");
		if (token)
			curl_slist_append(headers, (std::string("x-amz-rdma-token: ") + token).c_str());
		if (request.range != "-")
			curl_slist_append(headers, ("range: bytes=" + request.range).c_str());

		curl_easy_reset(curl);
		if (request.method != "GET") {
			curl_slist_append(headers, "content-type: application/octet-stream");
			curl_easy_setopt(curl, CURLOPT_POSTFIELDS, buffer);
			curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE, token ? 0L : long(request.size));
		}
		Response response{};
		curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, request.method.c_str());
		curl_easy_setopt(curl, CURLOPT_URL, (endpoint + request.path).c_str());
		curl_easy_setopt(curl, CURLOPT_PROXY, "");
		curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
		curl_easy_setopt(curl, CURLOPT_AWS_SIGV4, "aws:amz:us-east-1:s3");
		curl_easy_setopt(curl, CURLOPT_USERNAME, getenv("AWS_ACCESS_KEY_ID"));
		curl_easy_setopt(curl, CURLOPT_PASSWORD, getenv("AWS_SECRET_ACCESS_KEY"));
		curl_easy_setopt(curl, CURLOPT_TIMEOUT, timeout_seconds);
		curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, append_body);
		curl_easy_setopt(curl, CURLOPT_WRITEDATA, &response.body);
		if (const CURLcode error = curl_easy_perform(curl))
			errx(1, "%s %s: %s", request.method.c_str(), request.path.c_str(), curl_easy_strerror(error));
		curl_slist_free_all(headers);

		curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &response.status);
		response.reply = header("x-amz-rdma-reply");
		response.transferred = header("x-amz-rdma-bytes-transferred");
		fprintf(results, "response %ld %s %s %s %zu\n", response.status, response.reply.c_str(),
			header("x-amz-rdma-reason").c_str(), header("etag").c_str(), response.body.size());
		fwrite(response.body.data(), 1, response.body.size(), results);
		return response;
	}

	static size_t append_body(char *data, size_t, size_t size, void *destination)
	{
		auto *body = static_cast<std::string *>(destination);
		if (body->size() + size > buffer_bytes)
			return 0; // libcurl fails the request
		body->append(data, size);
		return size;
	}

	std::string header(const char *name)
	{
		curl_header *found;
		return curl_easy_header(curl, name, 0, CURLH_HEADER, -1, &found) ? "-" : found->value;
	}

	static size_t bytes_received(const Request &request, const Response &response)
	{
		char *end;
		const size_t size = strtoull(response.transferred.c_str(), &end, 10);
		if (*end || size > request.size)
			errx(1, "x-amz-rdma-bytes-transferred is %s, for a buffer of %zu bytes",
			     response.transferred.c_str(), request.size);
		return size;
	}

	void finish(const char *transport, size_t size)
	{
		fprintf(results, "done %s %zu\n", transport, size);
		fwrite(buffer, 1, size, results);
		if (fflush(results))
			err(1, "writing a result");
	}

	const std::string endpoint;
	FILE *const results;
	CURL *const curl = curl_easy_init();
	char *const buffer = static_cast<char *>(aligned_alloc(getpagesize(), buffer_bytes));
	CUObjOps_t callbacks{}; // only cuObjGet and cuObjPut call these
	cuObjClient cuobj{callbacks};
	bool server_has_rdma = true;
};

} // namespace

int main(int argc, char **argv)
{
	FILE *results = fdopen(3, "w");
	if (argc != 2 || !results)
		errx(2, "usage: driver ENDPOINT 3>RESULTS");
	Client client(argv[1], results);
	for (char line[8192]; fgets(line, sizeof line, stdin);) {
		char method[8], path[4096], range[48];
		size_t size;
		if (sscanf(line, "%7s %4095s %47s %zu", method, path, range, &size) != 4 || size > buffer_bytes)
			errx(2, "expected METHOD PATH RANGE SIZE, with at most %zu bytes; found %s", buffer_bytes, line);
		client.run({method, path, range, size});
	}
}
