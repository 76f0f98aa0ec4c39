import { runExample } from "../harness.js";

const SHOW_PAGES = "curl -s http://web1/ http://web2/";

await runExample(import.meta.dirname, { python3: "python3", curl: "curl" }, async (example) => {
  example.heading("Start app.mjs on web1 and app.py on web2, and deploy the first flags.");
  await example.serve(1, "node app.mjs");
  await example.serve(2, "python3 app.py");
  await example.run("ciruela sync --concise");
  await example.run(SHOW_PAGES);

  example.heading("Switch a flag. Neither application restarts.");
  await example.run("node set-flag.mjs new-checkout on");
  await example.waitFor("http://web1/", (body) => body.includes("new checkout"));
  await example.run(SHOW_PAGES);

  example.heading("Two people switch flags at the same time. Both changes survive.");
  await example.run("node set-flag.mjs dark-mode on & node set-flag.mjs search on; wait $!");
  await example.run("cat /srv/ciruela/flags/current/flags.json", { server: 3 });

  example.heading("The servers reject an invalid file, so the applications never see it.");
  await example.run(`echo '{"new-checkout": "no"}' > flags/flags.json`);
  await example.run("ciruela sync --concise", { status: 3 });
  await example.run(SHOW_PAGES);
});
