// A made-up cluster whose numbers move, for work on the page: nothing here is how Flotilla decides anything.
export const slots = 16384;
const hour = 3_600_000;

export function makeCluster(nodeCount, shardCount, port) {
    const nodes = Array.from({ length: nodeCount }, (_, i) => ({
        id: `n${i + 1}`,
        http: `127.0.0.1:${port + i}`,
        state: "running",
        release: "1.5.0",
    }));
    const shards = [];
    const world = { nodes, shards, moves: [], timeline: [], records: new Map(), version: 1, clients: 0, counted: 0 };
    const isUp = id => nodes.find(node => node.id === id)?.state === "running";
    for (let i = 1; i <= shardCount; i++) {
        shards.push(makeShard(i));
    }

    const arcsOf = [];
    const perShard = shardCount > 50 ? 8 : 16;
    for (let i = 0; i < shardCount * perShard; i++) {
        arcsOf.push({
            at: Math.floor((i * slots) / (shardCount * perShard)),
            shard: (Math.floor(((i * 2654435761) % 2 ** 32) / 7919) % shardCount) + 1,
        });
    }

    function makeShard(number) {
        const voters = [0, 1, 2].map(i => nodes[(number + i) % nodeCount].id);
        return {
            shard: number,
            state: "active",
            mode: "raft",
            leader: voters[0],
            term: 1,
            voters,
            commit: 1000 * number,
        };
    }

    function tell(kind, level, text, more = {}) {
        const time = Date.now();
        world.timeline.push({
            id: `${time}-${world.timeline.length}`,
            time,
            kind,
            level,
            text,
            shard: null,
            node: null,
            pause: null,
            ...more,
        });
    }

    world.setNode = (id, state) => {
        const node = nodes.find(n => n.id === id);
        node.state = state;
        tell(
            state === "running" ? "node-up" : "node-down",
            state === "running" ? "good" : "bad",
            state === "running" ? `${id} is back` : `${id} does not answer`,
            { node: id },
        );
        for (const shard of shards.filter(s => s.leader === id && state !== "running")) {
            shard.leader = shard.voters.find(isUp) ?? null;
            shard.term++;
            tell("leader", "warning", `${shard.leader} leads shard ${shard.shard} in term ${shard.term}`, {
                shard: shard.shard,
                node: shard.leader,
                pause: 240 + Math.floor(Math.random() * 300),
            });
        }
    };
    world.transfer = (number, to) => {
        const shard = shards.find(s => s.shard === number);
        shard.leader = to;
        shard.term++;
        tell("leader", "good", `${to} leads shard ${number} in term ${shard.term}`, {
            shard: number,
            node: to,
            pause: 4,
        });
    };
    world.setMode = mode => {
        for (const [i, shard] of shards.entries()) {
            setTimeout(() => (shard.mode = mode), 400 * Math.min(i, 10));
        }
        tell("mode", "good", `Every shard switched from ${shards[0].mode} to ${mode}`, { pause: 90 });
    };
    world.addShard = number => {
        shards.push({ ...makeShard(number), state: "joining" });
        const began = Date.now();
        world.moves = shards.slice(0, 3).map(s => ({
            from: s.shard,
            to: number,
            stage: "staging",
            slots: 546,
            records: 0,
            recordsTotal: 9000,
            began,
        }));
        tell("shard", "good", `Shard ${number} joins`, { shard: number });
    };
    world.removeShard = number => {
        shards.splice(
            shards.findIndex(s => s.shard === number),
            1,
        );
        for (const [i, arc] of arcsOf.filter(arc => arc.shard === number).entries()) {
            arc.shard = shards[i % shards.length].shard;
        }
        tell("shard", "good", `Shard ${number} retired`, { shard: number });
    };
    world.tick = () => {
        for (const shard of shards) {
            shard.commit += shard.leader ? 40 + Math.floor(Math.random() * 60) : 0;
        }
        world.counted += world.clients * 90;
        for (const move of world.moves) {
            move.records += 900;
        }
        if (world.moves[0]?.records >= 9000) {
            const number = world.moves[0].to;
            for (const [i, arc] of arcsOf.entries()) {
                arc.shard = i % shards.length === 0 ? number : arc.shard;
            }
            shards.find(s => s.shard === number).state = "active";
            world.moves = [];
        }
    };

    const spare = shard => shard.voters.filter(isUp).length - 2;
    world.cluster = () => {
        const worst = Math.min(...shards.map(spare));
        const down = nodes.filter(node => node.state !== "running");
        return {
            health:
                worst > 0
                    ? { level: "good", sentence: `Healthy: survives the loss of any ${worst} node` }
                    : worst === 0
                      ? {
                            level: "warning",
                            sentence: "Serving, but another node lost would stop writes in some shards",
                        }
                      : { level: "bad", sentence: `${shards.filter(s => spare(s) < 0).length} shards take no writes` },
            warnings: down.map(node => ({
                level: "bad",
                text: `${node.id} does not answer. Start it again; it catches up by itself.`,
                command: `flotilla node --node-id ${node.id} --http ${node.http} --rpc 127.0.0.1:50051 --data-dir data/${node.id}`,
            })),
            nodes: nodes.map(node => ({
                id: node.id,
                http: node.http,
                rpc: "127.0.0.1:50051",
                alive: node.state === "running",
                release: node.release,
                leads: shards.filter(s => s.leader === node.id).length,
                replicas: shards.filter(s => s.voters.includes(node.id)).length,
            })),
            shards: shards.map(s => ({
                shard: s.shard,
                state: s.state,
                mode: s.mode,
                isOpen: s.mode === "quorum" || s.mode === "async",
                leader: s.leader,
                term: s.term,
                voters: s.voters,
                learners: [],
                inSync: s.voters.filter(isUp),
                slots: Math.floor(slots / shards.length),
                spare: spare(s),
            })),
            moves: world.moves,
        };
    };
    world.ring = () => ({
        version: 2,
        shards: shards.map(({ shard }) => {
            const own = arcsOf
                .map((arc, i) => [arc, (arcsOf[i + 1]?.at ?? slots) - 1])
                .filter(([arc]) => arc.shard === shard);
            return {
                shard,
                ranges: own.flatMap(([arc, last]) => [arc.at, last]),
                virtualNodes: own.map(([arc]) => arc.at),
            };
        }),
    });
    world.replicas = () =>
        shards.flatMap(s =>
            s.voters.filter(isUp).map((node, i) => ({
                shard: s.shard,
                node,
                role: node === s.leader ? "leader" : "follower",
                term: s.term,
                commit: s.commit,
                lastLog: s.commit + (i ? 0 : 3),
                applied: s.commit - (i ? i * 2 : 0),
                snapshot: s.commit - 900,
                keys: 12_000 + s.shard * 431,
                bytes: 1_800_000 + s.shard * 90_000,
                reads: 60 + ((s.shard * 37) % 90),
                writes: 20 + ((s.shard * 13) % 40),
            })),
        );

    const wave = (time, base, seed) => base * (1 + 0.2 * Math.sin(time / 40_000 + seed) + 0.15 * Math.random());
    const sample = (time, seed, of) => ({
        reads: Math.round(wave(time, 1500 * of, seed)),
        writes: Math.round(wave(time, 600 * of, seed + 1)),
        errors: 0,
        excess: 0,
        readP50: wave(time, 420, seed),
        readP99: wave(time, 2100, seed + 2),
        writeP50: wave(time, 1300, seed + 3),
        writeP99: wave(time, 5200, seed),
        sync: wave(time, 900, seed + 1),
        underWay: Math.round(wave(time, 12 * of, seed)),
        queuedBytes: Math.round(wave(time, 9000 * of, seed)),
        keys: 140_000 * of,
        bytes: 21e6 * of,
        memoryResident: wave(time, 420e6 * of, 1),
        memoryUsed: wave(time, 310e6 * of, 1),
        memoryBudget: 2e9 * of,
        diskUsed: 700e6 * of,
        diskFree: 40e9,
    });
    world.numbers = (time = Date.now()) => ({
        time,
        total: sample(time, 0, nodeCount),
        nodes: Object.fromEntries(
            nodes.filter(n => n.state === "running").map((node, i) => [node.id, sample(time, i, 1)]),
        ),
    });
    world.past = () => {
        const [step, from] = [10_000, Date.now() - hour];
        const moments = Array.from({ length: hour / step }, (_, i) => world.numbers(from + i * step));
        const series = of =>
            Object.fromEntries(
                Object.keys(moments[0].total).map(name => [name, moments.map(m => of(m)?.[name] ?? null)]),
            );
        return {
            from,
            step,
            total: series(m => m.total),
            nodes: Object.fromEntries(nodes.map(n => [n.id, series(m => m.nodes[n.id])])),
        };
    };
    return world;
}
