// The lines with which you find or call a service at each interface of this peer.
//
// A name is quoted for the place where it stands: a shell, a URL, Python, YAML or DNS.  No line has
// a secret: tokens and certificates come from the variables that the command line reads.

const OUTBOUND = "http://127.0.0.1:15001/";
// The usual address of each interface that a peer does not serve without its flag.
const USUAL = { dns: "127.0.0.1:8600", consul: "127.0.0.1:8500", nacos: "127.0.0.1:8848", xds: "127.0.0.1:15010" };
const EXTRAS = ["nacos", "xds"];

/** Return one word for a shell. */
function quote(word) {
  return /^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** Return a command; a list stands for words that are quoted already, and what is false is left out. */
function shell(...words) {
  return words
    .filter(Boolean)
    .flatMap((word) => (Array.isArray(word) ? word : quote(word)))
    .join(" ");
}

function option(flag, value) {
  return value && [flag, quote(value)];
}

function query(fields) {
  const pairs = Object.entries(fields).filter(([, value]) => value);
  return pairs.map(([key, value], place) => `${place ? "&" : "?"}${key}=${encodeURIComponent(value)}`).join("");
}

// Python and YAML both read the texts of JSON.
const text = JSON.stringify;

function split(address) {
  const colon = address.lastIndexOf(":");
  return { host: address.slice(0, colon), port: address.slice(colon + 1) };
}

function isLoopback(address) {
  return /^(127\.|\[::1\]|localhost:)/.test(address);
}

/** Return the address at which clients reach a front, or null if it is off. */
function reach(front, info, { tls }) {
  const all = info.addresses?.[front] ?? [];
  const bound = all.find((each) => !isLoopback(each)) ?? all[0];
  if (!bound) return null;
  const { host, port } = split(bound);
  // The name by which the browser came to this very port is one that the certificate has.
  const isDirect = info.addresses.http?.some((each) => split(each).port === (location.port || "443"));
  if (tls && front !== "dns" && isDirect && !isLoopback(bound)) return `${location.hostname}:${port}`;
  return `${["0.0.0.0", "[::]"].includes(host) ? split(info.address).host : host}:${port}`;
}

function curl({ interfaces }, url, ...more) {
  return shell(
    "curl",
    interfaces.tokens && ["-H", '"Authorization: Bearer $GOSSAMER_TOKEN"'],
    interfaces.client_certificates && ["--cert", '"$GOSSAMER_CERT"', "--key", '"$GOSSAMER_KEY"'],
    ...more,
    url,
  );
}

function bootstrap({ at, namespace, interfaces }, kind) {
  const made = shell("gossamer", "xds", "bootstrap", kind, "--peer", at, option("--namespace", namespace), interfaces.tls && "--tls");
  return `${made} > ${kind}.json`;
}

/** Return a name as `dig` reads it, or null if DNS has no such name. */
function dnsName(name) {
  const labels = name.split(".").map((label) => [...new TextEncoder().encode(label)]);
  if (labels.some(({ length }) => length === 0 || length > 63) || labels.flat().length + labels.length > 254) return null;
  const write = (byte, place) => {
    const sign = String.fromCharCode(byte);
    return /\w/.test(sign) || (sign === "-" && place) ? sign : `\\${String(byte).padStart(3, "0")}`;
  };
  return labels.map((label) => label.map(write).join("")).join(".");
}

function reserved(namespace, word, system) {
  return namespace === word && { none: `To ${system} clients, the namespace “${word}” means the default one. They cannot find this service.` };
}

function notInNacos({ name, namespace }) {
  if (/\s/.test(name)) return { none: "Nacos clients cannot look up a service whose name has a space." };
  return /[^\w.:-]/.test(namespace) && { none: "Nacos clients find only namespaces whose names have ASCII letters, digits and _ . : -" };
}

/** Each way has the front that it needs, and a function that returns `{says, code}`, or why there is `none`. */
const WAYS = {
  Shell: ["http", ({ at, url, name, namespace, interfaces }) => ({
    says: "This lists the instances that are UP. With --one, it prints the address of one.",
    code: shell(
      "gossamer", "lookup", !name.startsWith("-") && name, option("--namespace", namespace),
      "--http", interfaces.tls ? url : at, name.startsWith("-") && ["--", quote(name)],
    ),
  })],
  Python: ["http", ({ at, url, name, namespace, interfaces: { tls, tokens, client_certificates: certificates } }) => {
    const secrets = [
      tokens && 'token=os.environ["GOSSAMER_TOKEN"]',
      tls && 'ca=os.environ.get("GOSSAMER_CACERT")',
      certificates && 'certificate=os.environ["GOSSAMER_CERT"], key=os.environ.get("GOSSAMER_KEY")',
    ].filter(Boolean);
    return {
      says: "Your program follows the service, and chooses an instance from its own memory.",
      code: `${secrets.length ? "import os\n" : ""}from gossamer.client import attach

with attach(${[text(tls ? url : at), ...secrets].join(", ")}) as peer:
    print(peer.choose(${text(name)}${namespace && `, namespace=${text(namespace)}`}).url())`,
    };
  }],
  HTTP: ["http", (given) => ({
    says: "The response has the instances that are UP, as JSON.",
    code: curl(given, `${given.url}/v1/services/${encodeURIComponent(given.name)}${query({ namespace: given.namespace })}`),
  })],
  DNS: ["dns", ({ at, name, namespace, interfaces }) => {
    if (namespace.includes(".")) return { none: "DNS does not find a namespace whose name has a dot." };
    const asked = dnsName(`${name}.service.${namespace && `${namespace}.ns.`}${interfaces.dns_domain}`);
    if (!asked) return { none: "This service has no name in DNS: each label must have 1 to 63 bytes, and the name at most 253." };
    const { host, port } = split(at);
    const dig = shell("dig", `@${host.replace(/^\[|\]$/g, "")}`, "-p", port, asked);
    return { says: "The first line gives IPv4 addresses; the second gives ports and weights.", code: `${dig} A +short\n${dig} SRV +short` };
  }],
  Consul: ["consul", (given) => reserved(given.namespace, "default", "Consul") || {
    says: `Give Consul clients the address ${given.url}. Example request:`,
    code: curl(given, `${given.url}/v1/health/service/${encodeURIComponent(given.name)}${query({ passing: "true", ns: given.namespace })}`),
  }],
  Eureka: ["http", (given) => {
    const base = `${given.url}/eureka/${given.namespace && `ns/${encodeURIComponent(given.namespace)}/`}`;
    return {
      says: `Give Eureka clients the address ${base} as their server. Example request:`,
      code: curl(given, `${base}apps/${encodeURIComponent(given.name)}`, "-H", "Accept: application/json"),
    };
  }],
  Nacos: ["nacos", (given) => reserved(given.namespace, "public", "Nacos") || notInNacos(given) || {
    says: `Give Nacos clients the address ${given.at}. Example request:`,
    code: curl(given, `${given.url}/nacos/v1/ns/instance/list${query({ serviceName: given.name, namespaceId: given.namespace })}`),
  }],
  Prometheus: ["http", ({ url, name, namespace, full, interfaces }) => ({
    says: "With this in prometheus.yml, Prometheus scrapes each instance that is UP.",
    code: [
      "scrape_configs:",
      `  - job_name: ${text(full)}`,
      "    http_sd_configs:",
      `      - url: ${text(`${url}/v1/sd/prometheus${query({ service: name, namespace })}`)}`,
      interfaces.tokens && "        authorization: {credentials_file: gossamer.token}",
      interfaces.client_certificates && "        tls_config: {cert_file: client.pem, key_file: client.key}",
    ].filter(Boolean).join("\n"),
  })],
  Envoy: ["xds", (given) => ({
    says: "Start an Envoy that follows this peer. When it is ready, call the service through it.",
    code: `${bootstrap(given, "envoy")}\nenvoy -c envoy.json &\n${shell("curl", "--retry", "5", "--retry-connrefused", "-H", `Host: ${given.name}`, OUTBOUND)}`,
  })],
  Sidecar: [null, ({ name, namespace, scheme, info }) => {
    const isTcp = scheme === "tcp";
    const call = /^[a-z][a-z0-9-]*$/.test(name) && name !== "localhost" ? [`http://${name}/`] : ["-H", `Host: ${name}`, OUTBOUND];
    // Any port, since this peer may have the usual one.
    const own = isLoopback(info.address) ? split(info.address).host : info.address.startsWith("[") ? "[::]" : "0.0.0.0";
    // Without a key, a seed must be on loopback, unless the mesh trusts its network.
    const needsKey = !info.keys && !isLoopback(info.address);
    const staysHere = needsKey && info.security?.includes("stays on this host");
    const seed = staysHere ? `127.0.0.1:${split(info.address).port}` : info.address;
    return {
      says: `This runs a program beside its own peer and Envoy. ${isTcp ? "It finds the service at 127.0.0.1:15002." : "Put yours in place of curl."}${info.keys ? " mesh.key is the key file of your mesh." : ""}`,
      code: shell(
        "gossamer", "sidecar", "caller", "--port", "none", "--bind", `${own}:0`, "--join", seed,
        needsKey && !staysHere && ["--trust-network", "gossip"],
        info.cluster !== "default" && option("--cluster", info.cluster), info.keys && ["--key-file", "mesh.key"],
        option("--namespace", namespace),
        ...(isTcp ? ["--upstream", `${name}=15002`, "--", "./your-program"] : ["--", "curl", ...call]),
      ),
    };
  }],
  gRPC: ["xds", (given) => ({
    says: "gRPC clients need no proxy: they get the instances from this peer.",
    code: `${bootstrap(given, "grpc")}\nGRPC_XDS_BOOTSTRAP=grpc.json ${shell("./your-program", `xds:///${encodeURIComponent(given.name).replaceAll("%40", "@")}`)}`,
  })],
};

/**
 * Return each way as `{title, says, code, none, off, notes}`; `off` is what turns its interface on.
 *
 * `full` is a name such as `staging/orders`; `interfaces` is the answer of /v1/interfaces.
 */
export function waysToCall(full, scheme, info, interfaces) {
  const cut = full.lastIndexOf("/");
  const [namespace, name] = [full.slice(0, Math.max(cut, 0)), full.slice(cut + 1)];
  return Object.entries(WAYS).map(([title, [front, make]]) => {
    const reached = front ? reach(front, info, interfaces) : info.address;
    const at = reached ?? USUAL[front] ?? location.host;
    const url = `${interfaces.tls ? "https" : "http"}://${at}`;
    const isGuarded = front && front !== "dns";
    const notes = [
      reached && isLoopback(at) && `${at} can be reached only on the host of this peer.`,
      isGuarded && interfaces.tokens && `Put your token into ${title === "Prometheus" ? "the file gossamer.token" : "the variable GOSSAMER_TOKEN"}.`,
      isGuarded && interfaces.tls && "The client must trust the peer's certificate: see GOSSAMER_CACERT, or CURL_CA_BUNDLE for curl.",
    ];
    const off = !reached && front in USUAL && { flag: `--${front} ${at}`, extra: EXTRAS.includes(front) && front };
    return { title, off, notes: notes.filter(Boolean), ...make({ full, name, namespace, scheme, info, interfaces, at, url }) };
  });
}
