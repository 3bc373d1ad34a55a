using Flotilla.Cli.Certificates;
using Flotilla.Cli.Flags;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Shards;
using Flotilla.Storage.Identity;

namespace Flotilla.Cli.Commands;

/// <summary>
/// <c>flotilla node</c>: turns the flags into the options of a node, and runs it. Addresses are given either with the standard flags
/// (<c>--http</c>, <c>--rpc</c>, <c>--initial-cluster</c>) or with the compatibility flags (<c>--http-port</c>, <c>--grpc-port</c>,
/// <c>--grpc-peers</c>), but never with both.
/// </summary>
internal sealed class NodeCommand : CliCommand
{
    /// <summary>For a parent process that starts nodes and keeps their standard input open.</summary>
    internal static readonly Toggle ExitWithInput = new(
        "--exit-with-input", "Exit when standard input is closed, for example because the parent process has exited", hidden: true);

    internal static readonly Flag<string> NodeName = new("--node-id", "NAME", "The node's name, unique in the cluster", Readers.NodeName);
    private static readonly Flag<HostPort> Http = new("--http", "HOST:PORT", "HTTP address for clients", Readers.Address);
    private static readonly Flag<HostPort> Rpc = new("--rpc", "HOST:PORT", "RPC address for other nodes and gRPC clients", Readers.Address);
    private static readonly Flag<HostPort?> Resp = new(
        "--resp", "HOST:PORT|off", "Address for Redis clients", Readers.OrOff<HostPort>(Readers.Address), "off");
    private static readonly Flag<HostPort?> RespCluster = new(
        "--resp-cluster", "HOST:PORT|off", "Address for Redis Cluster clients", Readers.OrOff<HostPort>(Readers.Address), "off");
    private static readonly Flag<HostPort?> RespSentinel = new(
        "--resp-sentinel", "HOST:PORT|off", "Address at which Redis Sentinel clients discover the master. Requires --resp",
        Readers.OrOff<HostPort>(Readers.Address), "off");
    internal static readonly Flag<string> RespSentinelName = new(
        "--resp-sentinel-name", "NAME", "The master name for Redis Sentinel clients. Use the same value on every node", Readers.MasterName,
        NodeOptions.DefaultSentinelName);
    private static readonly Flag<HostPort?> RespReplica = new(
        "--resp-replica", "HOST:PORT|off",
        "Address that Sentinel reports as a replica, for clients that read from replicas. Requires --resp-sentinel",
        Readers.OrOff<HostPort>(Readers.Address), "off");
    internal static readonly Flag<RedisDatabase?> RespDatabase = new(
        "--resp-database", "NAME",
        "The Redis database that clients see as database 0, except on the Redis Cluster port. Use the same value on every node. "
            + "The value 0 selects the sharded database",
        Readers.Database, "0");
    internal static readonly Toggle RespIfFree = new(
        "--resp-if-free", "Skip any Redis port that is already in use", hidden: true);
    internal static readonly Flag<string> DataDir = new("--data-dir", "DIR", "Data directory; created if missing", Readers.SomeText);
    private static readonly Flag<IReadOnlyList<(string Node, HostPort Address)>> InitialCluster = new(
        "--initial-cluster", "A=HOST:RPC,…",
        "The names and RPC addresses of all initial nodes. Use the same list on every node. "
            + "On later starts, give their current addresses [default: only this node]",
        Readers.Members);
    private static readonly Flag<string> Token = new(
        "--initial-cluster-token", "TEXT",
        "Any text that distinguishes a new cluster from other clusters with the same flags. Use the same value on every initial node",
        Readers.SomeText);
    internal static readonly Flag<TimeSpan?> BootstrapAfter = new(
        "--bootstrap-after", "TIME|off",
        "How long an initial node with an empty data directory waits for an existing cluster before it bootstraps a new one. "
            + "Once the cluster is running, set this to off to prevent another bootstrap",
        Readers.OrOff(Readers.Time(TimeSpan.Zero, TimeSpan.FromDays(1))),
        "3s");
    private static readonly Flag<int?> ShardsPerNode = new(
        "--shards-per-node", "N|off", "Number of shards per node, as an alternative to --shards",
        Readers.OrOff(Readers.Number(1, 1000)), "off");
    private static readonly Flag<JoinSetting> Join = new(
        "--join", "HOST:RPC|wait|off",
        "Join the cluster of the node at this RPC address. With wait, the node waits until flotilla add-node adds it. "
            + "On later starts, give the current address of any other node",
        JoinSetting.Read, "off");
    private static readonly Flag<bool> Forward = new(
        "--forward", "on|off", "Forward requests to the leader (on), or respond with 409 not_leader and the leader's address (off)",
        Readers.OnOff, "on");
    /// <summary>When a replica that does not answer leaves the in-sync set.</summary>
    internal static Flag<TimeSpan?> HealAfter { get; } = new(
        "--heal-after", "TIME|off",
        "In the sync and chain modes, how long a replica can be unresponsive before it is removed from the in-sync set",
        Readers.OrOff(Readers.Time(TimeSpan.FromMilliseconds(1), TimeSpan.FromDays(1))),
        "10s");

    /// <summary>The node's zone.</summary>
    internal static Flag<string> Zone { get; } = new(
        "--zone", "NAME",
        "The node's failure domain, such as a rack or an availability zone. "
            + "The cluster automatically heals and rebalances the replicas of nodes that have a zone [default: none]",
        Readers.ZoneName);

    /// <summary>How long a node may be unresponsive before it is replaced.</summary>
    internal static Flag<TimeSpan?> ReplaceAfter { get; } = new(
        "--replace-after", "TIME|off",
        "How long a node with a zone can be unresponsive before its replicas are rebuilt on other nodes. Use the same value on every node",
        Readers.OrOff(Readers.Time(TimeSpan.FromSeconds(1), TimeSpan.FromDays(7))),
        "10m");

    private static readonly Flag<string> JoinToken = new(
        "--join-token-file", "FILE",
        "File with the token of a user who has the operate permission. "
            + "With --join and TLS, the token lets this node receive replicas immediately",
        Readers.SomeText);

    private static readonly Toggle AcceptRollback = new(
        "--accept-rollback",
        "For this start only, accept a data directory that was rolled back to an older state. Writes that no running node has are lost");
    private static readonly Flag<int> GrpcPort = new(
        "--grpc-port", "PORT", "RPC port on --host, instead of --rpc", Readers.Number(0, 65535));
    private static readonly Flag<int> HttpPort = new(
        "--http-port", "PORT", "HTTP port on --host, instead of --http", Readers.Number(0, 65535));
    private static readonly Flag<string> Host = new(
        "--host", "HOST", "Host of --grpc-port and --http-port [default: 127.0.0.1]", Readers.SomeText);
    private static readonly Flag<IReadOnlyList<(string Node, HostPort Address)>> GrpcPeers = new(
        "--grpc-peers", "B=HOST:PORT,…", "RPC addresses of the other nodes, instead of --initial-cluster", Readers.Members);
    private static readonly Flag<IReadOnlyList<(string Node, HostPort Address)>> HttpPeers = new(
        "--http-peers", "A=URL,…",
        "HTTP addresses of the nodes, used to report the leader's address before the nodes have contacted each other", Readers.Members);

    public NodeCommand()
        : base(
            "node",
            "Runs one node until Ctrl-C or SIGTERM.",
            "flotilla node --node-id A --http 127.0.0.1:8001 --rpc 127.0.0.1:8051 --data-dir data/A "
                + "--initial-cluster \"A=127.0.0.1:8051,B=127.0.0.1:8052,C=127.0.0.1:8053\"",
            "one of three nodes; start B and C in the same way",
            "flotilla node --node-id A --grpc-port 50051 --http-port 8001 --host 127.0.0.1 "
                + "--grpc-peers \"B=127.0.0.1:50052,C=127.0.0.1:50053\" --data-dir data/A",
            "compatibility flags: one shard, and no forwarding",
            "flotilla node --node-id D --http 127.0.0.1:8004 --rpc 127.0.0.1:8054 --data-dir data/D --join 127.0.0.1:8051 --zone b",
            "joins an existing cluster, and takes over replicas from other nodes that have a zone",
            "flotilla node --node-id E --http 127.0.0.1:8005 --rpc 127.0.0.1:50055 --data-dir data/E --join wait",
            "waits until it is added: flotilla add-node E 127.0.0.1:50055")
    {
        Use(
            NodeName, Http, Rpc, DataDir, InitialCluster, Token, NodeFlags.Shards, NodeFlags.Replicas, NodeFlags.Mode, Forward, HealAfter,
            NodeFlags.Insecure);
        Use(GrpcPort, HttpPort, Host, GrpcPeers, HttpPeers);
        Use(Resp, RespCluster, RespSentinel, RespSentinelName, RespReplica, RespDatabase, RespIfFree);
        Use(ShardsPerNode, Join, AcceptRollback, ExitWithInput);
        Use(BootstrapAfter);
        Use(JoinToken, Zone, ReplaceAfter);
        Use(SecurityFlags.All);
        Use(NodeFlags.Tuning);
    }

    /// <inheritdoc/>
    public override Task<int> RunAsync(Invocation invocation) => RunAsync(invocation, Read(invocation));

    /// <summary>Runs a node until it is asked to stop.</summary>
    internal static async Task<int> RunAsync(Invocation invocation, NodeOptions options)
    {
        var shell = invocation.Shell;
        invocation.CheckVariables(HasData(options));
        using var stop = InputMonitor.Start(invocation.Get(ExitWithInput), shell, options.Lab.Take);
        await shell.Runner.RunNodeAsync(options, shell.Err, stop.Token);
        return ExitCode.Done;
    }

    /// <summary>Prints a node's addresses, and runs it. For the compatibility commands, which derive addresses from other flags.</summary>
    internal static Task<int> SayAndRunAsync(Invocation invocation, NodeOptions options)
    {
        invocation.Shell.Err.WriteLine($"{options.NodeId}: HTTP on {options.Http}, RPC on {options.Rpc}, data in {options.DataDir}");
        return RunAsync(invocation, options);
    }

    /// <summary>The node's options. Throws <see cref="UsageException"/> for invalid or unsupported settings.</summary>
    internal static NodeOptions Read(Invocation invocation)
    {
        var mode = NodeFlags.ModeOf(invocation);
        var join = invocation.Get(Join);
        CheckJoinFlags(invocation, join);

        var shardsPerNode = invocation.Get(ShardsPerNode);
        if (shardsPerNode is not null && invocation.WrittenAnywhere(NodeFlags.Shards) is not null)
        {
            throw new UsageException("--shards-per-node and --shards can't be used together: use one of them");
        }

        var name = invocation.Get(NodeName);
        var compatibilityFlag = FirstGiven(invocation, GrpcPort, HttpPort, Host, GrpcPeers, HttpPeers);
        var standardFlag = FirstGiven(invocation, Http, Rpc, InitialCluster);
        if (compatibilityFlag is not null && standardFlag is not null)
        {
            throw new UsageException(
                $"{compatibilityFlag.Name} and {standardFlag.Name} can't be used together: "
                + "use either --http, --rpc and --initial-cluster, or --http-port, --grpc-port and --grpc-peers");
        }

        var options = compatibilityFlag is null ? ReadStandardFlags(invocation, name) : ReadCompatibilityFlags(invocation, name);
        var security = SecurityFlags.Read(invocation);
        if (invocation.Has(JoinToken) && security.Credentials is not { AlsoPlain: false })
        {
            throw new UsageException($"{JoinToken.Name} needs --certs and --tls only: others could read the token on its way");
        }

        security.CheckUse(invocation, name, beginsCluster: !join.Joins && !HasData(options));
        if (join.Contact is null)
        {
            invocation.WarnOfUnused([JoinToken], "--join HOST:RPC");
        }

        CheckRedisFlags(invocation);
        var joinTokenFile = invocation.TryGet(JoinToken, out var file) ? file : null;
        Secrets.Check(invocation.Shell, joinTokenFile, "token", always: true);
        security.CheckReach(invocation, ListenersOf(invocation, options, usesCompatibilityFlags: compatibilityFlag is not null));

        // Null without --shards-per-node.
        var totalShards = shardsPerNode * options.InitialCluster.Count;
        if (totalShards > Genesis.MaxShards)
        {
            throw new UsageException(
                $"--shards-per-node {shardsPerNode} on {options.InitialCluster.Count} nodes is too much: "
                + $"a new cluster has at most {Genesis.MaxShards} shards");
        }

        return NodeFlags.Tune(invocation, options with
        {
            Resp = invocation.Get(Resp),
            RespCluster = invocation.Get(RespCluster),
            RespSentinel = invocation.Get(RespSentinel),
            RespSentinelName = invocation.Get(RespSentinelName),
            RespReplica = invocation.Get(RespReplica),
            RespDatabase = invocation.Get(RespDatabase),
            RespIfFree = invocation.Get(RespIfFree),
            ShardsPerNode = shardsPerNode,
            Shards = totalShards is { } shards && !join.Joins ? shards : options.Shards,
            Join = join.Contact,
            AcceptRollback = invocation.Get(AcceptRollback),
            InitialCluster = join.Joins ? [] : options.InitialCluster,
            InitialClusterToken = invocation.TryGet(Token, out var token) ? token : null,
            BootstrapAfter = invocation.Get(BootstrapAfter),
            Replicas = invocation.Get(NodeFlags.Replicas),
            Mode = mode,
            HealAfter = invocation.Get(HealAfter),
            Zone = invocation.TryGet(Zone, out var zone) ? zone : null,
            ReplaceAfter = invocation.Get(ReplaceAfter),
            Insecure = invocation.Get(NodeFlags.Insecure),
            Credentials = security.Credentials,
            Auth = security.AuthOptions,
            AuditLog = security.AuditLog,
            JoinTokenFile = joinTokenFile,
        });
    }

    /// <summary>
    /// Whether the node has run in its data directory before. Only the identity file shows that: a new volume has lost+found, and a failed
    /// start leaves its lock file.
    /// </summary>
    internal static bool HasData(NodeOptions options) => File.Exists(Path.Combine(options.DataDir, IdentityFile.Name));

    private static Flag? FirstGiven(Invocation invocation, params Flag[] flags) =>
        Array.Find(flags, flag => invocation.WrittenAnywhere(flag) is not null);

    /// <summary>Refuses the flags for bootstrapping a new cluster if the node joins an existing one.</summary>
    private static void CheckJoinFlags(Invocation invocation, JoinSetting join)
    {
        var bootstrapFlag = FirstGiven(invocation, InitialCluster, Token, GrpcPeers, NodeFlags.Shards, NodeFlags.Replicas, NodeFlags.Mode);
        if (join.Joins && bootstrapFlag is not null)
        {
            throw new UsageException(
                $"--join and {bootstrapFlag.Name} can't be used together: a node that joins a cluster uses the settings of that cluster");
        }

        var isBootstrapTimeGiven = invocation.Has(BootstrapAfter) && invocation.Get(BootstrapAfter) is not null; // "off" reads as null.
        if (join.Joins && isBootstrapTimeGiven)
        {
            throw new UsageException($"--join and a time in {BootstrapAfter.Name} can't be used together: such a node never bootstraps");
        }
    }

    /// <summary>Refuses, or warns of, each Redis flag that is given without the flag that it depends on.</summary>
    private static void CheckRedisFlags(Invocation invocation)
    {
        if (invocation.Get(Resp) is null)
        {
            invocation.WarnOfUnused([RespDatabase], "--resp HOST:PORT");
            if (invocation.Get(RespSentinel) is not null)
            {
                throw new UsageException($"{RespSentinel.Name} gives clients the address of {Resp.Name}, so it needs that flag too");
            }
        }

        if (invocation.Get(RespSentinel) is null)
        {
            invocation.WarnOfUnused([RespSentinelName], "--resp-sentinel HOST:PORT");
            if (invocation.Get(RespReplica) is not null)
            {
                throw new UsageException($"{RespReplica.Name} is an address that Sentinels list, so it needs {RespSentinel.Name} too");
            }
        }
    }

    /// <summary>Every address on which the node listens, each with the flag that sets its host.</summary>
    private static (string Flag, HostPort Address)[] ListenersOf(Invocation invocation, NodeOptions options, bool usesCompatibilityFlags)
    {
        List<(string Flag, HostPort Address)> listeners =
        [
            (usesCompatibilityFlags ? "--host" : "--http", options.Http),
            (usesCompatibilityFlags ? "--host" : "--rpc", options.Rpc),
        ];
        foreach (var flag in new[] { Resp, RespCluster, RespSentinel, RespReplica })
        {
            if (invocation.Get(flag) is { } address)
            {
                listeners.Add((flag.Name, address));
            }
        }

        return [.. listeners];
    }

    private static NodeOptions ReadStandardFlags(Invocation invocation, string name)
    {
        var rpc = invocation.Get(Rpc);
        var members = invocation.TryGet(InitialCluster, out var given) ? given : [(name, rpc)];
        return new NodeOptions
        {
            NodeId = new NodeId(name),
            Http = invocation.Get(Http),
            Rpc = rpc,
            DataDir = invocation.Get(DataDir),
            InitialCluster = CheckedMembers(members, name, rpc, "--initial-cluster"),
            Shards = invocation.Get(NodeFlags.Shards),
            Forward = invocation.Get(Forward),
        };
    }

    /// <summary>Applies the flags of a compatibility command: one shard, and a 409 that names the leader instead of forwarding.</summary>
    private static NodeOptions ReadCompatibilityFlags(Invocation invocation, string name)
    {
        var host = invocation.TryGet(Host, out var given) ? given : "127.0.0.1";

        // The host is parsed with the placeholder port 0, which the real ports replace below.
        var isBareIPv6 = host.Contains(':', StringComparison.Ordinal) && host[0] != '[';
        if (!HostPort.TryParse(isBareIPv6 ? $"[{host}]:0" : $"{host}:0", out var address, out var problem))
        {
            throw new UsageException($"--host: {problem}");
        }

        var rpc = address with { Port = invocation.Get(GrpcPort) };
        var peers = invocation.TryGet(GrpcPeers, out var others) ? others : [];
        var members = peers.Any(p => string.Equals(p.Node, name, StringComparison.Ordinal)) ? peers : [(name, rpc), .. peers];
        var http = invocation.TryGet(HttpPeers, out var known) ? known : [];
        return new NodeOptions
        {
            NodeId = new NodeId(name),
            Http = address with { Port = invocation.Get(HttpPort) },
            HttpFlag = $"{HttpPort.Name} PORT",
            Rpc = rpc,
            RpcFlag = $"{GrpcPort.Name} PORT",
            DataDir = invocation.Get(DataDir),
            InitialCluster = CheckedMembers(members, name, rpc, "--grpc-peers"),
            PeerHttp = http.ToDictionary(p => new NodeId(p.Node), p => p.Address),
            Shards = invocation.Has(NodeFlags.Shards) ? invocation.Get(NodeFlags.Shards) : 1,
            Forward = invocation.Has(Forward) && invocation.Get(Forward),
        };
    }

    /// <summary>Checks that the members include this node with its RPC address, and that no two of them share an address.</summary>
    private static List<ClusterMember> CheckedMembers(
        IReadOnlyList<(string Node, HostPort Address)> members, string name, HostPort rpc, string flag)
    {
        var self = members.FirstOrDefault(m => string.Equals(m.Node, name, StringComparison.Ordinal));
        if (self.Node is null)
        {
            throw new UsageException($"{flag} must name this node too: {name}={rpc}");
        }

        if (self.Address.Port != rpc.Port && self.Address.IsLoopback && rpc.IsLoopback)
        {
            throw new UsageException(
                $"{flag} has {name}={self.Address}, but this node's RPC address is {rpc}: use the same address in both");
        }

        if (members.GroupBy(m => m.Address).FirstOrDefault(g => g.Count() > 1) is { } sharing)
        {
            throw new UsageException($"{flag} gives {string.Join(" and ", sharing.Select(m => m.Node))} the same address {sharing.Key}");
        }

        return [.. members.Select(m => new ClusterMember(new NodeId(m.Node), m.Address.ToString()))];
    }

    /// <summary>Whether the node joins a cluster, and which node it asks.</summary>
    private readonly record struct JoinSetting(bool Joins, HostPort? Contact)
    {
        public static bool Read(string text, out JoinSetting value, out string expected)
        {
            value = new JoinSetting(!string.Equals(text, "off", StringComparison.OrdinalIgnoreCase), null);
            if (!value.Joins || string.Equals(text, "wait", StringComparison.OrdinalIgnoreCase))
            {
                expected = "";
                return true;
            }

            var isAddress = Readers.Address(text, out var contact, out expected);
            expected += " (or wait, or off)";
            value = new JoinSetting(true, contact);
            return isAddress;
        }
    }
}
