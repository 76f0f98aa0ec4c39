import { runExample } from "../harness.js";

const DEPLOY = "ciruela sync --concise --canary 1,all";
const SHOW_PAGES = "curl -s http://web1/ http://web2/ http://web3/ | grep h1";

await runExample(import.meta.dirname, { nginx: "nginx", curl: "curl" }, async (example) => {
  await example.startNginx();

  example.heading("Deploy the first release.");
  await example.run("ciruela sync --concise");
  await example.run(SHOW_PAGES);

  example.heading("Release 2 renames the style sheet. One server tests it before the others switch.");
  await example.run("sed -i 's/Release 1/Release 2/; s/style-1/style-2/' site/index.html");
  await example.run("mv site/assets/style-1.css site/assets/style-2.css");
  await example.run(DEPLOY);

  example.heading("A page of release 1 that is still open can load its style sheet.");
  await example.run("curl -sf http://web3/assets/style-1.css");

  example.heading("Release 3 is broken: its style sheet is missing. The canary rejects it.");
  await example.run("sed -i 's/Release 2/Release 3/; s/style-2/style-3/' site/index.html");
  await example.run(DEPLOY, { status: 3 });
  await example.run(SHOW_PAGES);
});
