// Serves the npm package oidc-provider on loopback, with its own sign-in pages, which accept any
// name and password. Usage: provider.cjs FOLDER CLIENT_JSON. FOLDER has cert.pem and key.pem.
// It prints the issuer when it is ready.
const { generateKeyPairSync, randomUUID } = require("node:crypto");
const { readFileSync } = require("node:fs");
const https = require("node:https");
const { Provider } = require("oidc-provider");

const [folder, client] = process.argv.slice(2);
const groups = { alice: ["photographers"], bob: ["photographers", "operators"] };
const server = https.createServer({ cert: readFileSync(`${folder}/cert.pem`), key: readFileSync(`${folder}/key.pem`) });

server.listen(0, "127.0.0.1", () => {
  const issuer = `https://127.0.0.1:${server.address().port}`;
  const provider = new Provider(issuer, {
    clients: [JSON.parse(client)],
    pkce: { required: () => true },
    jwks: { keys: [generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" })] },
    cookies: { keys: [randomUUID()] },
    claims: { openid: ["sub"], email: ["email"], groups: ["groups"] },
    conformIdTokenClaims: false, // puts them into the ID token
    findAccount: (_, id) => ({ accountId: id, claims: () => ({ sub: id, email: `${id}@example.net`, groups: groups[id] ?? [] }) }),
  });
  // Its pages would fetch a font from another host. The policy makes the test fail if anything else would.
  provider.use(async (ctx, next) => {
    await next();
    ctx.set("Content-Security-Policy", "default-src 'self' 'unsafe-inline' data:");
    if (typeof ctx.body === "string") ctx.body = ctx.body.replace(/@import url\([^)]*\);/g, "");
  });
  server.on("request", provider.callback());
  console.log(`issuer ${issuer}`);
});
