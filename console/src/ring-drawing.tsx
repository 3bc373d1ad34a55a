// The ring as a picture: arcs of slots outside, nodes inside, and lines from shards to the nodes that hold them.
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { ofShard } from "./colours";
import type { Cluster, KeyLocation, Node, Preview, Ring, Shard } from "./contract";
import { brief, byName, plural, share } from "./format";
import {
    arcs,
    bend,
    centre,
    changed,
    joined,
    nearest,
    owners,
    type Point,
    point,
    size,
    slotAt,
    slots,
    ticks,
} from "./geometry";

const band = 430;
const bandWidth = 56;
const inner = band - bandWidth / 2;
const outer = band + bandWidth / 2;
/** Where nodes stand. */
const circle = 250;
/** With more shards than this, their arcs are slivers in which nobody finds one. So each shard is drawn as one arc. */
export const mostApart = 16;

export function RingDrawing(props: {
    ring: Ring;
    cluster: Cluster;
    place: KeyLocation | null;
    preview: Preview | null;
    /** The shard that the pointer is on, here or in the table. */
    marked: number | null;
    /** The shard that the address names. */
    chosen: number | null;
    onMark: (shard: number | null) => void;
}) {
    const { cluster, preview } = props;
    const isJoined = props.ring.shards.length > mostApart;
    const ring = useMemo(() => (isJoined ? joined(props.ring) : props.ring), [props.ring]);
    const owner = useMemo(() => owners(ring), [ring]);
    const ranges = useMemo(() => new Map(ring.shards.map(s => [s.shard, s.ranges])), [ring]);
    const fresh = useFresh(owner, isJoined);
    const nodes = cluster.nodes.toSorted((a, b) => byName(a.id, b.id));
    const radius = nodes.length > 24 ? 13 : nodes.length > 12 ? 22 : 34;
    const labels = brief(
        nodes.map(node => node.id),
        radius > 30 ? 7 : radius > 20 ? 5 : 3,
    );
    const spots = new Map(nodes.map((node, i) => [node.id, ((i + 0.5) / nodes.length) * slots]));
    const place = props.place && {
        ...props.place,
        slot: isJoined ? nearest(ranges.get(props.place.shard ?? 0) ?? [], 0) : props.place.slot,
    };
    const shown = props.marked ?? (preview ? null : (place?.shard ?? props.chosen));
    const shard = cluster.shards.find(s => s.shard === shown);
    const edge = (of: number, near: number): Point => point(nearest(ranges.get(of) ?? [], near), inner - 6);
    /** A shard that is only planned, or owns nothing yet, stands in the middle. */
    const between = (from: number, to: number, near: number): [Point, Point] => {
        const start = nearest(ranges.get(from) ?? [], near);
        return ranges.get(to)?.length
            ? [point(start, inner - 6), edge(to, (start + slots / 3) % slots)]
            : [point(start, inner - 6), point(start, 125)];
    };

    const hover = (event: PointerEvent) => {
        const box = (event.currentTarget as Element).getBoundingClientRect();
        const scale = 1000 / box.width;
        const slot = slotAt(
            (event.clientX - box.left) * scale,
            (event.clientY - box.top) * scale,
            inner - 20,
            outer + 20,
        );
        props.onMark(slot === null ? null : owner[slot] || null);
    };
    const [pointed, setPointed] = useState<string | null>(null);
    const node = shard ? undefined : nodes.find(n => n.id === pointed);
    const links = shard
        ? [{ shard, nodes: shard.voters }]
        : node
          ? cluster.shards.filter(s => s.voters.includes(node.id)).map(s => ({ shard: s, nodes: [node.id] }))
          : isJoined
            ? []
            : cluster.shards.map(s => ({ shard: s, nodes: s.voters }));
    const ties = links.filter(link => ranges.get(link.shard.shard)?.length);
    const isBorn = [...(preview?.moves ?? []), ...cluster.moves].some(move => !ranges.get(move.to)?.length);
    const arcsOfShown = shown === null ? undefined : ranges.get(shown);
    return (
        <div
            class="ring-drawing"
            role="img"
            onPointerMove={hover}
            onPointerLeave={() => props.onMark(null)}
            aria-label={`${plural(ring.shards.length, "shard")} on ${plural(nodes.length, "node")}; the table below has the same data`}>
            <Band ring={ring} isDimmed={shown !== null} />
            <svg viewBox="0 0 1000 1000" aria-hidden="true">
                <defs>
                    <pattern
                        id="hatch"
                        width="14"
                        height="14"
                        patternUnits="userSpaceOnUse"
                        patternTransform="rotate(45)">
                        <rect width="5" height="14" />
                    </pattern>
                </defs>
                {arcsOfShown && (
                    <g class="shown">
                        <path
                            class="of-shard-line"
                            style={ofShard(shown!)}
                            d={arcs(arcsOfShown, band)}
                            stroke-width={bandWidth + 16}
                        />
                        <path class="hatch" d={arcs(arcsOfShown, band)} stroke-width={bandWidth + 16} />
                    </g>
                )}
                {fresh.length > 0 && <path key={fresh.join()} class="fresh" d={arcs(fresh, outer + 14)} />}
                {ties.flatMap(link =>
                    link.nodes.map(
                        id =>
                            spots.has(id) && (
                                <path
                                    key={`${link.shard.shard}-${id}`}
                                    class={`tie of-shard-line ${id === link.shard.leader ? "leads" : ""}`}
                                    style={ofShard(link.shard.shard)}
                                    d={bend(
                                        edge(link.shard.shard, spots.get(id)!),
                                        point(spots.get(id)!, circle),
                                        0.05,
                                    )}
                                />
                            ),
                    ),
                )}
                {isBorn && !shard && !node && <circle class="newcomer" cx={centre} cy={centre} r="125" />}
                {preview?.moves.map((move, i, all) => (
                    <path
                        key={`p${move.from}-${move.to}`}
                        class="planned"
                        stroke-width={3 + (60 * move.slots) / slots}
                        d={bend(...between(move.from, move.to, (i / all.length) * slots), 0.35)}
                    />
                ))}
                {cluster.moves.map((move, i, all) => (
                    <g key={`m${move.from}-${move.to}-${move.began}`} class="move">
                        <path
                            class="of-shard-line"
                            style={ofShard(move.from)}
                            d={bend(...between(move.from, move.to, (i / all.length) * slots), 0.35)}
                        />
                    </g>
                ))}
                {nodes.map(node => {
                    const [x, y] = point(spots.get(node.id)!, circle);
                    const role = !shard
                        ? ""
                        : node.id === shard.leader
                          ? "leader"
                          : shard.voters.includes(node.id)
                            ? "holds"
                            : "other";
                    const label = labels.get(node.id)!;
                    return (
                        <g
                            key={node.id}
                            class={`node ${node.alive ? "" : "down"} ${role}`}
                            onPointerEnter={() => setPointed(node.id)}
                            onPointerLeave={() => setPointed(null)}>
                            <circle cx={x} cy={y} r={radius} />
                            {!node.alive && <path d={`M${x - radius} ${y + radius}l${2 * radius} ${-2 * radius}`} />}
                            <text x={x} y={y} font-size={Math.min(radius * 0.7, (radius * 2.9) / label.length)}>
                                {label}
                            </text>
                        </g>
                    );
                })}
                {place && <Pin slot={place.slot} />}
                <g class="middle">
                    {caption(cluster, preview, shard, arcsOfShown, node).map((line, i) => (
                        <text key={i} x={centre} y={centre - 42 + i * 44} class={i ? "" : "first"}>
                            {line}
                        </text>
                    ))}
                </g>
            </svg>
        </div>
    );
}

function Band(props: { ring: Ring; isDimmed: boolean }) {
    // Drawn anew only when slots have moved; there may be a thousand arcs.
    const paths = useMemo(
        () =>
            props.ring.shards.map(({ shard, ranges, virtualNodes }) => (
                <g key={shard}>
                    <path
                        class="of-shard-line"
                        style={ofShard(shard)}
                        d={arcs(ranges, band)}
                        stroke-width={bandWidth}
                    />
                    <path class="ticks" d={ticks(virtualNodes, outer + 3, outer + 14)} />
                </g>
            )),
        [props.ring],
    );
    // A picture of its own, so that the browser keeps it while the one above it changes.
    return (
        <svg class={`band ${props.isDimmed ? "dimmed" : ""}`} viewBox="0 0 1000 1000" aria-hidden="true">
            {paths}
            <Labels ring={props.ring} />
        </svg>
    );
}

function Labels(props: { ring: Ring }) {
    return useMemo(
        () => (
            <g class="labels">
                {props.ring.shards.flatMap(({ shard, ranges }) => {
                    const found = [];
                    for (let i = 0; i < ranges.length; i += 2) {
                        const width = ranges[i + 1]! - ranges[i]! + 1;
                        if (width > 110 + 55 * String(shard).length) {
                            const [x, y] = point(ranges[i]! + width / 2, band);
                            found.push(
                                <text key={`${shard}-${i}`} x={x} y={y}>
                                    {shard}
                                </text>,
                            );
                        }
                    }

                    return found;
                })}
            </g>
        ),
        [props.ring],
    );
}

function Pin(props: { slot: number }) {
    const [x, y] = point(props.slot, outer + 24);
    const [a, b] = point(props.slot, inner - 10);
    return (
        <g class="pin" key={props.slot}>
            <path d={`M${x} ${y}L${a} ${b}`} />
            <circle cx={x} cy={y} r="11" />
        </g>
    );
}

/** What the middle of the ring says: of what is pointed at, else of what is planned or under way. */
function caption(
    cluster: Cluster,
    preview: Preview | null,
    shard: Shard | undefined,
    ranges: number[] | undefined,
    node: Node | undefined,
): string[] {
    const moving = cluster.moves.reduce((sum, move) => sum + move.slots, 0);
    return shard
        ? [
              `Shard ${shard.shard}`,
              share(size(ranges ?? []), slots),
              shard.leader ? `led by ${shard.leader}` : "without a leader",
          ]
        : node
          ? [node.id, `leads ${plural(node.leads, "shard")}`, `has ${plural(node.replicas, "replica")}`]
          : preview
            ? [share(preview.slots, slots), "of the slots", "would move"]
            : moving
              ? [plural(moving, "slot"), "are moving"]
              : ["16,384 slots", "point at an arc", "or type a key"];
}

/** Slots that have just got another owner, for the moment in which that is news. */
function useFresh(owner: Int32Array, isJoined: boolean): number[] {
    const before = useRef(owner);
    const [fresh, setFresh] = useState<number[]>([]);
    useEffect(() => {
        const ranges = isJoined ? [] : changed(before.current, owner); // Joined arcs all shift.
        before.current = owner;
        if (ranges.length > 0) {
            setFresh(ranges);
            const timer = setTimeout(() => setFresh([]), 4000);
            return () => clearTimeout(timer);
        }
    }, [owner]);
    return fresh;
}
