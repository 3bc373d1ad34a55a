using Flotilla.Simulation.WholeNodes.Clients;

namespace Flotilla.Simulation.WholeNodes.Runs;

/// <summary>Changes the cluster by HTTP, as the manual says: one change at a time, repeated at any node until it is done.</summary>
internal sealed class ClusterOperator(WholeRun run)
{
    private readonly List<WholeNode> _nodesWithLostJoin = [];
    private int _lastShard = run.Settings.Shards;
    private int _lostRequests;

    private List<int> Shards => run.Shards;

    private List<WholeNode> Nodes => run.Supervisor.Nodes;

    public async Task RunAsync()
    {
        if (run.Settings.UsesAsync)
        {
            await run.PauseAsync(2);
            await SwitchAsync("async");
        }

        for (; !run.FaultsAreOver; await run.PauseAsync(3))
        {
            await (run.Random.Next(7) switch
            {
                0 or 1 => Nodes.Count > 3 && run.Random.Next(Nodes.Count - 2) > 0 ? RemoveNodeAsync(run.Pick(Nodes)) : AddNodeAsync(),
                2 or 3 => Shards.Count > 1 && run.Random.Next(Shards.Count) > 0 ? RemoveShardAsync() : AddShardAsync(),
                4 => SwitchAsync(run.Pick(run.Settings.Modes).ToString().ToLowerInvariant()),
                5 => TryAsync("transfer", $"/raft/transfer?shard={run.Pick(Shards)}&nodeid={run.Pick(Nodes).Options.NodeId}"),
                _ => TryAsync("snapshot", "/raft/snapshot?shard=all"),
            });
        }

        if (run.Settings.UsesQuorum || run.Settings.UsesAsync)
        {
            await SwitchAsync("raft");
        }

        // A request without an answer can take effect at any later time. A frozen node may thus have added a removed node again.
        foreach (var removed in _nodesWithLostJoin.FindAll(node => !Nodes.Contains(node)))
        {
            await LeaveAsync(removed);
        }
    }

    public async Task JoinAllShardsAsync(WholeNode node)
    {
        var lostBefore = _lostRequests;
        await RepeatAsync("add node", HttpMethod.Post, $"/raft/join?nodeid={node.Options.NodeId}&addr={node.Rpc}&shard=all&waitSeconds=1");
        if (_lostRequests > lostBefore)
        {
            _nodesWithLostJoin.Add(node);
        }
    }

    public Task FinishUpgradeAsync() => RepeatAsync("finish upgrade", HttpMethod.Post, "/raft/finish-upgrade?waitSeconds=1");

    /// <summary>Continues all shards on the only node that is left, removes the lost ones, and adds two.</summary>
    public async Task RecoverAsync(List<WholeNode> lost)
    {
        foreach (var shard in Shards)
        {
            await RepeatAsync("recover", HttpMethod.Post, $"/raft/recover?shard={shard}&confirm=true&waitSeconds=1");
        }

        foreach (var node in lost)
        {
            await LeaveAsync(node);
        }

        await AddNodeAsync();
        await AddNodeAsync();
    }

    /// <summary>Asks once to continue a shard without its lost majority. Returns the nodes that the answer calls shut out.</summary>
    public async Task<List<WholeNode>> TryRecoverAsync(int shard) =>
        ShutOutBy(await TryAsync("recover", $"/raft/recover?shard={shard}&confirm=true"), Nodes);

    /// <summary>The nodes that the answer to a recovery calls shut out.</summary>
    public static List<WholeNode> ShutOutBy(HttpReply answer, List<WholeNode> nodes)
    {
        var sentence = Array.Find(answer.Body.Split(". "), static one => one.Contains("excluded permanently", StringComparison.Ordinal));
        return nodes.FindAll(node => (sentence ?? "").Split(' ', ',').Contains(node.Options.NodeId.Value));
    }

    public async Task AddNodeAsync()
    {
        var contact = run.Random.Next(2) == 0 ? run.Pick(Nodes).Rpc : (Contracts.HostPort?)null;
        var node = run.Cluster[run.Cluster.Add(contact: null, options => run.Configure(options) with { Join = contact })];
        Nodes.Add(node);
        await JoinAllShardsAsync(node);
    }

    public async Task RemoveNodeAsync(WholeNode node)
    {
        await LeaveAsync(node);
        Nodes.Remove(node);
        await node.KillAsync(losesPower: true);
    }

    public Task LeaveAsync(WholeNode node) =>
        RepeatAsync("remove node", HttpMethod.Post, $"/raft/leave?nodeid={node.Options.NodeId}&waitSeconds=1");

    public Task AddShardAsync()
    {
        Shards.Add(++_lastShard);
        return RepeatAsync("add shard", HttpMethod.Post, $"/addshard?shardID={_lastShard}", doneBefore: "exists already");
    }

    private Task RemoveShardAsync()
    {
        // A shard that finds itself the last active one stays. With zones, new shards wait long for their replicas.
        var isSettled = Nodes.TrueForAll(node => !node.Runs || node.Gateway.Status.Shards
            .Where(static shard => shard.State == "active").Select(static shard => shard.Shard.Value).SequenceEqual(Shards));
        if (run.Settings.Zones > 0 && !isSettled)
        {
            return Task.CompletedTask;
        }

        var shard = run.Pick(Shards);
        Shards.Remove(shard);
        return RepeatAsync("remove shard", HttpMethod.Post, $"/removeshard?shardID={shard}");
    }

    public Task SwitchAsync(string mode) =>
        RepeatAsync($"switch to {mode}", HttpMethod.Put, "/config/mode?waitSeconds=1", $$"""{"mode":"{{mode}}"}""");

    private async Task<HttpReply> TryAsync(string change, string path)
    {
        var reply = await RequestAsync(HttpMethod.Post, $"{path}&waitSeconds=1", body: null);
        if (reply.Status == 200)
        {
            run.Count(change);
        }

        return reply;
    }

    /// <summary>To a repeated request, an error with the text <paramref name="doneBefore"/> says that an earlier one has worked.</summary>
    private async Task RepeatAsync(string change, HttpMethod method, string path, string? body = null, string? doneBefore = null)
    {
        HttpReply reply;
        for (var isRepeated = false; (reply = await RequestAsync(method, path, body)).Status != 200; isRepeated = true)
        {
            if (isRepeated && doneBefore is not null && reply.Body.Contains(doneBefore, StringComparison.Ordinal))
            {
                break;
            }

            await run.PauseAsync(1);
        }

        run.Count(change);
    }

    private async Task<HttpReply> RequestAsync(HttpMethod method, string path, string? body)
    {
        var address = run.AnyHttp();
        run.World.Say($"OPERATOR asks {address}: {path} {body}");
        var reply = await HttpCall.SendAsync(address, method, path, body);
        run.World.Say($"OPERATOR gets {reply}");
        run.LastChange = $"{path} {body} gets {reply}";
        if (reply.Status == HttpReply.Lost)
        {
            _lostRequests++;
        }

        return reply;
    }
}
