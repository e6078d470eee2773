// A server that responds with 500 to /bad, and to all requests from one SIGUSR1 to the next.
import { createServer } from "node:http";

let isBroken = false;
process.on("SIGUSR1", () => (isBroken = !isBroken));
createServer((request, response) => {
  response.statusCode = isBroken || request.url === "/bad" ? 500 : 200;
  response.end(String(process.pid));
}).listen(Number(process.argv[2]), "127.0.0.1");
