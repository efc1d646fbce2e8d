// Prints the default presigned URLs of the AWS SDK for JavaScript v3 for one key as JSON.
const { S3Client, GetObjectCommand, PutObjectCommand, UploadPartCommand } = require("@aws-sdk/client-s3");
const { getSignedUrl } = require("@aws-sdk/s3-request-presigner");

const [endpoint, Bucket, Key, UploadId, ResponseContentDisposition] = process.argv.slice(2);
const s3 = new S3Client({ endpoint, region: "us-east-1", forcePathStyle: true }); // v3 has no default region

async function main() {
  console.log(JSON.stringify({
    put: await getSignedUrl(s3, new PutObjectCommand({ Bucket, Key })),
    get: await getSignedUrl(s3, new GetObjectCommand({ Bucket, Key })),
    attachment: await getSignedUrl(s3, new GetObjectCommand({ Bucket, Key, ResponseContentDisposition })),
    part: await getSignedUrl(s3, new UploadPartCommand({ Bucket, Key, UploadId, PartNumber: 1 })),
  }));
}

main();
