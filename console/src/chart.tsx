// A chart over time by uPlot. All charts of a view share the pointer.
import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { lineColour, lines } from "./colours";
import type { Numbers } from "./contract";
import { abbreviated, bytes, compact } from "./format";

export interface Line {
    name: string;
    /** Null is a gap. */
    value: (moment: Numbers) => number | null;
}

export function Chart(props: {
    title: string;
    /** One sentence: what it shows, and what is good. */
    about?: string;
    moments: Numbers[];
    lines: Line[];
    format: (n: number | null | undefined) => string;
    /** Milliseconds since 1970 to mark, such as a switch. */
    marks?: number[];
}) {
    const place = useRef<HTMLDivElement>(null);
    const plot = useRef<uPlot>(null);
    const latest = useRef(props);
    latest.current = props;
    const names = props.lines.map(line => line.name).join("\n");

    useEffect(() => {
        const box = place.current!;
        const make = () => {
            plot.current?.destroy();
            plot.current = new uPlot(options(latest, box.clientWidth), data(latest.current), box);
        };
        make();
        const scheme = matchMedia("(prefers-color-scheme: dark)");
        scheme.addEventListener("change", make);
        const size = new ResizeObserver(() => plot.current?.setSize({ width: box.clientWidth, height: 170 }));
        size.observe(box);
        return () => {
            scheme.removeEventListener("change", make);
            size.disconnect();
            plot.current?.destroy();
        };
    }, [names]);

    useEffect(() => plot.current?.setData(data(props)), [props.moments]);

    const now = props.moments.at(-1);
    const said = props.lines.map(line => `${line.name} ${props.format(now && line.value(now))}`).join(", ");
    return (
        <figure class="chart">
            <figcaption>
                <b>{props.title}</b>
                {props.about && <span> {props.about}</span>}
            </figcaption>
            <div ref={place} role="img" aria-label={`${props.title}, latest: ${said}`} />
        </figure>
    );
}

const data = (props: { moments: Numbers[]; lines: Line[] }): uPlot.AlignedData => [
    props.moments.map(moment => moment.time / 1000),
    ...props.lines.map(line => props.moments.map(line.value)),
];

/** How the legend draws the dashes of `lines`. */
const samples = ["solid", "dashed", "dotted", "double"];

/** Steps between the numbers of an axis: whole ones, so that no two of them read the same. */
const powers = Array.from({ length: 50 }, (_, i) => 2 ** i);
const decimals = Array.from({ length: 45 }, (_, i) => [1, 2, 5][i % 3]! * 10 ** Math.floor(i / 3));

/** The values between two gaps, which no line would show. */
const alone = (plot: uPlot, series: number): number[] =>
    Array.from(plot.data[series]!).flatMap((value, i, all) =>
        value != null && all[i - 1] == null && all[i + 1] == null ? [i] : [],
    );

type Props = Parameters<typeof Chart>[0];

function options(latest: { current: Props }, width: number): uPlot.Options {
    const style = getComputedStyle(document.documentElement);
    const [muted, rule] = [style.getPropertyValue("--muted"), style.getPropertyValue("--line")];
    const onAxis = latest.current.format === compact ? abbreviated : latest.current.format;
    const font = "11px system-ui, sans-serif";
    const axis = { stroke: muted, font, grid: { stroke: rule, width: 1 }, ticks: { show: false } };
    return {
        width,
        height: 170,
        cursor: { sync: { key: "time" }, y: false, drag: { x: false, y: false } },
        legend: { live: true, markers: { width: 3, dash: (_, i) => samples[(i + 3) % 4]! } },
        scales: { y: { range: (_, __, most) => [0, most > 0 ? most * 1.1 : 1] } },
        axes: [
            {
                ...axis,
                size: 24,
                space: 80,
                values: (_, times) => times.map(t => new Date(t * 1000).toLocaleTimeString("en-GB")),
            },
            {
                ...axis,
                size: 62,
                incrs: latest.current.format === bytes ? powers : decimals,
                values: (_, values) => values.map(v => (v ? onAxis(v) : "0")),
            },
        ],
        series: [
            { label: "Time", value: (_, t) => (t == null ? "now" : new Date(t * 1000).toLocaleTimeString("en-GB")) },
            ...latest.current.lines.map((line, i) => ({
                label: line.name,
                stroke: lineColour(i),
                width: 1.5,
                dash: lines[i % lines.length]!.dash,
                points: { show: false, size: 4, fill: lineColour(i), filter: alone },
                value: (plot: uPlot, v: number | null) => latest.current.format(v ?? plot.data[i + 1]?.at(-1)),
            })),
        ],
        hooks: {
            draw: [
                plot => {
                    plot.ctx.strokeStyle = muted;
                    plot.ctx.setLineDash([4, 4]);
                    for (const mark of latest.current.marks ?? []) {
                        const x = plot.valToPos(mark / 1000, "x", true);
                        if (x >= plot.bbox.left) {
                            plot.ctx.beginPath();
                            plot.ctx.moveTo(x, plot.bbox.top);
                            plot.ctx.lineTo(x, plot.bbox.top + plot.bbox.height);
                            plot.ctx.stroke();
                        }
                    }
                },
            ],
        },
    };
}
