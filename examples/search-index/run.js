import { runExample } from "../harness.js";

const DEPLOY = "./build-index && ciruela sync --concise";

await runExample(import.meta.dirname, { sqlite3: "sqlite3" }, async (example) => {
  example.heading("Build the index once, and search it on any server.");
  await example.run(DEPLOY);
  await example.run("./search stone", { server: 1 });

  example.heading("Add a page. The next query finds it, without a reload.");
  await example.run("echo 'A cherry is a small stone fruit.' > pages/cherry.txt");
  await example.run(DEPLOY);
  await example.run("./search stone", { server: 2 });

  example.heading("The servers reject a truncated index, and keep the previous one.");
  await example.run("truncate -s 5000 build/index.db");
  await example.run("ciruela sync --concise", { status: 3 });
  await example.run("./search stone", { server: 3 });
});
