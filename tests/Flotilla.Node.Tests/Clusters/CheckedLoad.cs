using Flotilla.Linearizability;
using Flotilla.Shards.Requests;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>Clients that put and get the same keys through any running node. Their history must be linearizable.</summary>
internal sealed class CheckedLoad(SimulatedCluster cluster, int keys)
{
    private readonly List<Operation> _history = [];
    private Task _clients = Task.CompletedTask;
    private bool _isOver;
    private int _lastValue;

    /// <summary>The nodes that get no new calls. They must answer those under way.</summary>
    public HashSet<int> Avoided { get; } = [];

    /// <summary>The calls that failed or have an unknown outcome, except those whose node was killed.</summary>
    public List<(TimeSpan Began, string What)> Failures { get; } = [];

    /// <summary>The longest time that a call took, in seconds.</summary>
    public double Slowest => _history.Max(static call => call.EndUs - call.StartUs) / 1e6;

    private WholeNode[] Nodes => [.. cluster.Running.Except(Avoided).Select(node => cluster[node])];

    /// <summary>Writes each key once, and starts the clients. Each pauses so many seconds between two calls.</summary>
    public static async Task<CheckedLoad> StartAsync(SimulatedCluster cluster, int keys = 12, int clients = 4, double pause = 0.02)
    {
        var load = new CheckedLoad(cluster, keys);
        cluster.World.AtEnd(load.StopAsync);
        await Task.WhenAll(Enumerable.Range(0, keys).Select(key => load.CallAsync(key, OperationKind.Put)));
        load._clients = Task.WhenAll(Enumerable.Range(0, clients).Select(async _ =>
        {
            for (var random = cluster.World.Random; !load._isOver; await Claim.PassAsync(pause))
            {
                await load.CallAsync(random.Next(keys), random.Next(2) == 0 ? OperationKind.Put : OperationKind.Get);
            }
        }));
        return load;
    }

    /// <summary>Thirty more calls succeed within so many seconds.</summary>
    public Task GoesOnAsync(double seconds)
    {
        var before = _history.Count;
        return Claim.WithinAsync(seconds, () => _history.Skip(before).Count(static c => c.Outcome == Outcome.Ok) >= 30, "calls go on");
    }

    /// <summary>Stops the clients, reads every key, and checks the history.</summary>
    public async Task CheckAsync()
    {
        await StopAsync();
        await Task.WhenAll(Enumerable.Range(0, keys).Select(key => CallAsync(key, OperationKind.Get)));
        Assert.All(_history.TakeLast(keys), static read => Assert.Equal(Outcome.Ok, read.Outcome));
        var check = LinearizabilityChecker.Check(_history);
        Assert.True(check.Ok, check.Explanation);
    }

    private Task StopAsync()
    {
        _isOver = true;
        return _clients;
    }

    private async Task CallAsync(int number, OperationKind kind)
    {
        var node = cluster.World.Random.GetItems(Nodes, 1)[0];
        var (key, value, process) = ($"load{number}", kind == OperationKind.Put ? $"{++_lastValue}" : null, node.Process);
        var (began, beganUs) = (cluster.World.Now, cluster.World.NowUs);
        var answer = value is null ? await node.Gateway.GetAsync(Bytes(key), CallOptions.Default) : await node.Gateway.PutAsync(key, value);
        var (code, wasKilled) = (answer.Result.Code, process.IsDead && !Avoided.Any(other => cluster[other] == node));
        var outcome = code is ResultCode.Ok or ResultCode.NotFound ? Outcome.Ok
            : code == ResultCode.Indeterminate || wasKilled ? Outcome.Unknown
            : Outcome.Fail;
        var read = value is null && code == ResultCode.Ok ? Text(answer.Result.Value) : null;
        _history.Add(new Operation(node.Host.Name, kind, key, value, null, beganUs, cluster.World.NowUs, outcome, read, read is not null));
        if (outcome != Outcome.Ok && !wasKilled)
        {
            Failures.Add((began, $"{kind} {key} through {node.Host}: {code} {answer.Detail}"));
        }
    }
}
