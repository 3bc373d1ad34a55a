// Colours of shards: eight hues, of which the first are easiest to tell apart. Further shards get them in other shades.

const hues = [258, 48, 150, 335, 205, 300, 20, 95];

/** Custom properties that the classes `of-shard` and `of-shard-line` turn into a colour, light or dark. */
export const ofShard = (shard: number): Record<string, string> => ({
    "--hue": String(hues[(shard + 7) % 8]),
    "--shade": String(2 - (Math.floor((shard - 1) / 8) % 3)),
});

/** Lines in a chart: colour and dashes, so that colour is not alone. */
export const lines = [
    { hue: 230, dash: [] },
    { hue: 45, dash: [6, 3] },
    { hue: 150, dash: [2, 3] },
    { hue: 330, dash: [10, 3, 2, 3] },
    { hue: 95, dash: [] },
    { hue: 280, dash: [6, 3] },
    { hue: 190, dash: [2, 3] },
    { hue: 15, dash: [10, 3, 2, 3] },
];

export const isDark = (): boolean => matchMedia("(prefers-color-scheme: dark)").matches;

export const lineColour = (i: number): string =>
    `oklch(${isDark() ? "0.78 0.12" : "0.5 0.14"} ${lines[i % lines.length]!.hue})`;
