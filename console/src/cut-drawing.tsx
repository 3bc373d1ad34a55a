// Three nodes, a cable that can be cut, and what each side answers then.
import { useState } from "preact/hooks";
import type { Mode } from "./contract";

const outcomes: Record<Mode, { two: [boolean, string]; one: [boolean, string]; then: string }> = {
    raft: {
        two: [true, "goes on"],
        one: [false, "refuses"],
        then: "A and B are a majority and elect a leader if they need one. C alone refuses: nobody ever reads an old value.",
    },
    sync: {
        two: [false, "refuses for 10 s"],
        one: [false, "refuses"],
        then: "Writes need every copy, so they are refused until C is taken out of the set after about 10 s. Reads go on.",
    },
    chain: {
        two: [false, "refuses for 10 s"],
        one: [false, "refuses"],
        then: "The chain is broken, so writes are refused until it closes around C after about 10 s. Reads go on.",
    },
    quorum: {
        two: [true, "goes on"],
        one: [false, "refuses"],
        then: "Any two of three can serve without a leader, so there is no election to wait for. C alone refuses.",
    },
    async: {
        two: [true, "goes on"],
        one: [true, "goes on"],
        then: "Both sides take writes and may disagree. When the cable is whole again, the later write to a key wins.",
    },
};

export function CutDrawing(props: { mode: Mode }) {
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
            <p class="quiet">This is a drawing. Its button does nothing to your cluster.</p>
            <svg
                viewBox="0 0 420 200"
                role="img"
                aria-label={
                    isCut
                        ? `A and B: ${two[1]}. C, cut off: ${one[1]}.`
                        : "Three nodes that reach each other, and serve"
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
                {isCut ? "Mend the cable" : "Cut the cable in the drawing"}
            </button>
            <p role="status">{isCut && then}</p>
        </div>
    );
}
