#!/usr/bin/env node
/** Runs the built client without koffi. */
require("./hide-koffi.cjs");
require("../../../dist/adapters/cli/main.js");
