import { runExample } from "../harness.js";

await runExample(import.meta.dirname, {}, async (example) => {
  example.setVariables({ DEPLOY_KEY: example.keyFile });
  // Stands for push-rates.timer, which starts the same command.
  const runJob = (day, status) =>
    example.run(`RATES_FEED=sample-feed/${day}.json node push-rates.mjs`, { status });
  const convertOn = (server) => example.run("node convert.mjs 100 USD", { server });

  example.heading("On Monday, the job deploys the first rates.");
  await runJob("monday", 0);
  await convertOn(1);

  example.heading("An hour later, the feed has nothing new.");
  await runJob("monday", 0);

  example.heading("On Tuesday, the rates change.");
  await runJob("tuesday", 0);
  await convertOn(2);

  example.heading("On Wednesday, the feed loses a decimal point. The servers keep Tuesday's rates.");
  await runJob("wednesday", 1);
  await convertOn(3);

  example.heading("The servers keep earlier versions for a rollback.");
  await example.run("ciruela history --concise");
});
