import { runExample } from "../harness.js";

const PROGRAMS = { bwrap: "bubblewrap", busybox: "busybox-static", curl: "curl", flock: "util-linux" };
const DEPLOY = "./build-root && ciruela sync --concise";
const RUN_CONTAINER = "./run-in-root /bin/cat /www/index.html";

await runExample(import.meta.dirname, PROGRAMS, async (example) => {
  example.heading("Deploy a root file system, and start a web server in it on web1.");
  await example.run(DEPLOY);
  await example.serve(1, "./run-in-root /start");
  await example.run("curl -s http://web1/");

  example.heading("Deploy a new root. A new container gets it, and the running one keeps its own.");
  await example.run("echo 'release 2' > files/www/index.html");
  await example.run(DEPLOY);
  await example.run(RUN_CONTAINER, { server: 1 });
  await example.run("curl -s http://web1/");

  example.heading("The servers reject a root that cannot start.");
  await example.run("rm build/start");
  await example.run("ciruela sync --concise", { status: 3 });
  await example.run(RUN_CONTAINER, { server: 2 });
});
