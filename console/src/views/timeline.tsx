// What happened in the last hour, and how long writes had to wait for it.
import type { RefObject } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Incident } from "../contract";
import { clock, pause, plural } from "../format";
import { Choice, Explain, Mark } from "../parts";
import { useKnown } from "../store";
import { Table } from "../table";

const kinds: Record<Incident["kind"], string> = {
    leader: "Leaders",
    "node-down": "Nodes",
    "node-up": "Nodes",
    mode: "Modes",
    move: "Moves",
    shard: "Shards",
    member: "Members",
    scale: "Scaling",
    pause: "Writes",
};
const lanes = [...new Set(Object.values(kinds))];
const ranges = [
    ["5", "5 min"],
    ["15", "15 min"],
    ["60", "1 hour"],
] as const;

export function TimelineView() {
    const incidents = useKnown("timeline") ?? [];
    const now = useKnown("numbers")?.time ?? incidents.at(-1)?.time ?? 0;
    const [chosen, setMinutes] = useState<(typeof ranges)[number][0] | null>(null);
    const [lane, setLane] = useState("all");
    // Until one is chosen: the shortest range that shows everything.
    const oldest = incidents[0]?.time ?? 0;
    const minutes = chosen ?? ranges.find(([length]) => oldest > now - Number(length) * 60_000)?.[0] ?? "60";
    const from = now - Number(minutes) * 60_000;
    const shown = incidents.filter(i => i.time >= from && (lane === "all" || kinds[i.kind] === lane));
    const longest = Math.max(0, ...shown.map(incident => incident.pause ?? 0));
    const newest = shown.toReversed().slice(0, 200);
    return (
        <>
            <Explain>
                When a node fails, the shards that it led cannot accept writes until they have elected a new leader. The
                height of a line shows this write downtime. Clients wait during the election, and usually no request
                fails. In the sync and chain modes, an unresponsive replica also causes downtime, during which writes
                are rejected.
            </Explain>
            <div class="tools">
                <Choice label="Time range" value={minutes} onChange={setMinutes} options={ranges} />
                <select aria-label="Kind of event" value={lane} onChange={event => setLane(event.currentTarget.value)}>
                    <option value="all">Everything</option>
                    {lanes.map(name => (
                        <option key={name}>{name}</option>
                    ))}
                </select>
                <span class="quiet">
                    {plural(shown.length, "event")}
                    {longest > 0 && `, longest time without writes ${pause(longest)}`}
                </span>
            </div>
            <Lanes incidents={shown} from={from} to={now} longest={longest} />
            {shown.length === 0 && (
                <p class="empty">Nothing happened. Elections, node failures and mode switches appear here.</p>
            )}
            {newest.length > 0 && (
                <Table
                    label="Events, newest first"
                    columns={{ Time: "text", "What happened": "text", "Without writes": "number" }}>
                    {newest.map(incident => (
                        <tr key={incident.id} class="arrives">
                            <td class="time">{clock(incident.time)}</td>
                            <td class="told">
                                <Mark level={incident.level} /> {incident.text}
                            </td>
                            <td class="number">{incident.pause == null ? "–" : pause(incident.pause)}</td>
                        </tr>
                    ))}
                </Table>
            )}
        </>
    );
}

/** Time runs to the right; a line's height is the time without writes, by its logarithm. */
function Lanes(props: { incidents: Incident[]; from: number; to: number; longest: number }) {
    const { incidents, from, to } = props;
    const box = useRef<HTMLDivElement>(null);
    const width = useWidth(box);
    const [left, top, ground] = [70, 14, 130];
    const most = Math.max(1000, props.longest);
    const height = (ms: number) => (ground - top) * (Math.log10(1 + ms) / Math.log10(1 + most));
    const x = (time: number) => left + ((width - left - 40) * (time - from)) / Math.max(1, to - from);
    const rungs = [10, 100, 1000, 10_000, 100_000].filter(ms => ms <= most);
    const used = lanes.filter(name => incidents.some(incident => kinds[incident.kind] === name));
    const row = (incident: Incident) => ground + 24 + 20 * used.indexOf(kinds[incident.kind]);
    const bottom = ground + 24 + 20 * used.length;
    return (
        <div
            ref={box}
            class="scroll"
            tabIndex={0}
            role="region"
            aria-label="Events over time; the table below has the same data">
            <svg
                class="lanes"
                viewBox={`0 0 ${width} ${bottom + 16}`}
                role="img"
                aria-label={`${plural(incidents.length, "event")}`}>
                {rungs.map(ms => (
                    <g key={ms}>
                        <path class="rule" d={`M${left} ${ground - height(ms)}H${width - 40}`} />
                        <text x={left - 8} y={ground - height(ms) + 4} class="end">
                            {pause(ms)}
                        </text>
                    </g>
                ))}
                <path class="ground" d={`M${left} ${ground}H${width - 40}`} />
                {used.map((name, i) => (
                    <text key={name} x={left - 8} y={ground + 28 + 20 * i} class="end">
                        {name}
                    </text>
                ))}
                {incidents.map(incident => (
                    <g key={incident.id} class={`incident ${incident.level}`}>
                        <title>{`${clock(incident.time)} ${incident.text}`}</title>
                        {incident.pause != null && incident.pause > 0 && (
                            <>
                                <path d={`M${x(incident.time)} ${ground}V${ground - height(incident.pause)}`} />
                                <circle cx={x(incident.time)} cy={ground - height(incident.pause)} r="3.5" />
                            </>
                        )}
                        <Sign level={incident.level} x={x(incident.time)} y={row(incident)} />
                    </g>
                ))}
                {(width < 600 ? [0, 0.5, 1] : [0, 0.25, 0.5, 0.75, 1]).map(part => (
                    <text key={part} x={x(from + part * (to - from))} y={bottom + 12} class="middle">
                        {clock(from + part * (to - from))}
                    </text>
                ))}
            </svg>
        </div>
    );
}

function useWidth(box: RefObject<HTMLElement | null>): number {
    const [width, setWidth] = useState(1000);
    useEffect(() => {
        const size = new ResizeObserver(() => box.current && setWidth(box.current.clientWidth));
        size.observe(box.current!);
        return () => size.disconnect();
    }, []);
    return width;
}

function Sign(props: { level: Incident["level"]; x: number; y: number }) {
    const { x, y } = props;
    return props.level === "good" ? (
        <circle class="sign" cx={x} cy={y} r="4.5" />
    ) : props.level === "warning" ? (
        <path class="sign" d={`M${x} ${y - 5.5}l5.5 10h-11z`} />
    ) : (
        <path class="sign" d={`M${x - 4.5} ${y - 4.5}h9v9h-9z`} />
    );
}
