using Flotilla.Apps;
using Flotilla.Client;
using Flotilla.Contracts.Http;

namespace Flotilla.Cluster.Tests.Harness;

/// <summary>
/// Runs worker processes, and kills, pauses and partitions them and the nodes. A fault lasts longer than a job's lease, and is then
/// repaired. The nodes must run with <c>--exit-with-input</c>, which lets a test partition them.
/// </summary>
internal sealed class QueueFaults : IDisposable
{
    private const int Workers = 3;
    private const string LeaseSeconds = "1";

    // The IDs of log events, which the workers print.
    private const string Started = "50";
    private const string TakeOverEvent = "54";
    private const string FencedEvent = "56";

    private static readonly TimeSpan Duration = TimeSpan.FromSeconds(2.5);
    private static readonly TimeSpan LongestLeadTime = TimeSpan.FromMilliseconds(300);

    private readonly TestCluster _cluster;
    private readonly Random _random;
    private readonly Balancer[][] _links;
    private readonly App[] _workers;
    private readonly List<string> _eventsOfKilled = [];

    public QueueFaults(TestCluster cluster, Random random)
    {
        _cluster = cluster;
        _random = random;
        _links = [.. Enumerable.Range(0, Workers).Select(_ => cluster.Endpoints.Select(static node => new Balancer(node)).ToArray())];
        _workers = [.. Enumerable.Range(0, Workers).Select(StartWorker)];
    }

    /// <summary>How often a worker has taken over a job whose lease had expired.</summary>
    public int TakenOver => CountOf(TakeOverEvent);

    /// <summary>How often the writes of an attempt were discarded, because its job had been taken over.</summary>
    public int Fenced => CountOf(FencedEvent);

    /// <summary>Every kind of fault, in random order.</summary>
    public IEnumerable<Func<Task>> Shuffled()
    {
        Func<Task>[] faults = [KillWorkerAsync, PauseWorkerAsync, PartitionWorkerAsync, KillNodeAsync, PauseNodeAsync, PartitionNodeAsync];
        _random.Shuffle(faults);
        return faults;
    }

    public void Dispose()
    {
        Array.ForEach(_workers, static worker => worker.Dispose());
        Array.ForEach([.. _links.SelectMany(static links => links)], static link => link.Dispose());
    }

    private int CountOf(string id) => _workers.SelectMany(static worker => worker.Lines).Concat(_eventsOfKilled).Count(line => line == id);

    private App StartWorker(int index)
    {
        var endpoints = string.Join(',', _links[index].Select(static link => link.Address));
        return new App("jobs", $"{endpoints},directRouting=false,timeout=2s", "999", LeaseSeconds);
    }

    // Waits a moment, so that the fault meets jobs in flight.
    private async Task<int> ChooseWorkerAsync()
    {
        await App.UntilAsync(
            () => Array.TrueForAll(_workers, static worker => worker.Lines.Contains(Started, StringComparer.Ordinal)),
            "the workers have started");
        await Task.Delay(LongestLeadTime * _random.NextDouble());
        return _random.Next(Workers);
    }

    // Half of the faults hit the leader of the queue's shard.
    private async Task<TestNode> ChooseNodeAsync()
    {
        var index = await ChooseWorkerAsync();
        var slot = KeySlot.Of("{orders}"u8);
        var shard = (await _cluster.ConfigAsync()).Shards.First(Owns);
        return _random.Next(2) == 0 ? await _cluster.LeaderAsync(shard.Id) : _cluster.Nodes[index];

        bool Owns(ShardDocument shard) => shard.Ranges.Any(range => range[0] <= slot && slot <= range[1]);
    }

    private async Task KillWorkerAsync()
    {
        var index = await ChooseWorkerAsync();
        await _workers[index].KillAsync();
        _eventsOfKilled.AddRange(_workers[index].Lines);
        _workers[index].Dispose();
        _workers[index] = StartWorker(index);
    }

    private async Task PauseWorkerAsync()
    {
        var worker = _workers[await ChooseWorkerAsync()];
        await worker.SignalAsync("STOP");
        await Task.Delay(Duration);
        await worker.SignalAsync("CONT");
    }

    private async Task PartitionWorkerAsync()
    {
        var links = _links[await ChooseWorkerAsync()];
        Array.ForEach(links, static link => link.Close());
        await Task.Delay(Duration);
        Array.ForEach(links, static link => link.Open());
    }

    private async Task KillNodeAsync()
    {
        var node = await ChooseNodeAsync();
        await node.KillAsync();
        await _cluster.StartAsync(node);
    }

    private async Task PauseNodeAsync()
    {
        var node = await ChooseNodeAsync();
        node.Pause();
        await Task.Delay(Duration);
        node.Continue();
    }

    private async Task PartitionNodeAsync()
    {
        var node = await ChooseNodeAsync();
        node.Tell("cut");
        await Task.Delay(Duration);
        node.Tell("heal");
    }
}
