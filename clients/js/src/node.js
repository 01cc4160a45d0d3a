// The package's entry for Node.js. It names `ws` where bundlers and file tracers can see it.

import { provideWs } from "./platform.js";

// @ts-expect-error: `ws` has no types of its own.
provideWs(() => import("ws"));

export * from "./index.js";
