// A diagram of three nodes that shows how each side of a network partition responds.
import { useState } from "preact/hooks";
import type { Mode } from "./contract";

const outcomes: Record<Mode, { two: [boolean, string]; one: [boolean, string]; then: string }> = {
    raft: {
        two: [true, "serves"],
        one: [false, "rejects"],
        then: "A and B form a majority and elect a leader if necessary. C rejects requests, so no client reads a stale value.",
    },
    sync: {
        two: [false, "rejects for 10 s"],
        one: [false, "rejects"],
        then: "Writes need every replica, so they are rejected until C leaves the in-sync set after about 10 s. Reads continue.",
    },
    chain: {
        two: [false, "rejects for 10 s"],
        one: [false, "rejects"],
        then: "The chain is broken, so writes are rejected until C is removed from it after about 10 s. Reads continue.",
    },
    quorum: {
        two: [true, "serves"],
        one: [false, "rejects"],
        then: "Any two of the three nodes can serve without a leader, so there is no election to wait for. C rejects requests.",
    },
    async: {
        two: [true, "serves"],
        one: [true, "serves"],
        then: "Both sides accept writes and may diverge. When the partition heals, the last write to each key wins.",
    },
};

export function PartitionDrawing(props: { mode: Mode }) {
    const [isCut, setCut] = useState(false);
    const { two, one, then } = outcomes[props.mode];
    const side = (x: number, [works, word]: [boolean, string]) => (
        <g class={works ? "good" : "bad"}>
            <path d={works ? `M${x - 34} 178l7 8 13-15` : `M${x - 36} 170l14 14m0-14l-14 14`} />
            <text x={x - 10} y="184">
                {word}
            </text>
        </g>
    );
    return (
        <div class="cut">
            <p class="quiet">This is only an illustration. The button does not affect your cluster.</p>
            <svg
                viewBox="0 0 420 200"
                role="img"
                aria-label={
                    isCut
                        ? `A and B: ${two[1]}. C, partitioned: ${one[1]}.`
                        : "Three connected nodes that all serve requests"
                }>
                <path class="cable" d="M90 40L90 120M90 40L330 80M90 120L330 80" />
                {isCut && <path class="gap" d="M215 10L205 150" />}
                {[
                    [90, 40, "A"],
                    [90, 120, "B"],
                    [330, 80, "C"],
                ].map(([x, y, name]) => (
                    <g key={name} class="node">
                        <circle cx={x} cy={y} r="24" />
                        <text x={x} y={y}>
                            {name}
                        </text>
                    </g>
                ))}
                {side(90, isCut ? two : [true, "serves"])}
                {side(330, isCut ? one : [true, "serves"])}
            </svg>
            <button type="button" aria-pressed={isCut} onClick={() => setCut(!isCut)}>
                {isCut ? "Heal the partition" : "Simulate a network partition"}
            </button>
            <p role="status">{isCut && then}</p>
        </div>
    );
}
