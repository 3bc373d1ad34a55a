using Flotilla.Machines.Disk;
using Flotilla.Node.Operations.Joining;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards;
using Flotilla.Storage;
using Flotilla.Storage.Identity;
using Flotilla.Topology;

namespace Flotilla.Node.Tests;

/// <summary>Stopping a node in good order costs its cluster nothing.</summary>
public sealed class CleanStopTests
{
    private static readonly TimeSpan TimeToWriteBeside = TimeSpan.FromMilliseconds(300);

    [Fact]
    public async Task Stopping_each_node_in_good_order_under_load_makes_no_call_fail()
    {
        await using var cluster = await TestCluster.StartAsync(3);
        for (var stopped = 0; stopped < 3; stopped++)
        {
            await StopUnderLoadAsync(cluster, stopped, [.. cluster.Running]);
            await cluster.StartNodeAsync(stopped);
            await cluster.LeadersAsync();
        }
    }

    [Fact]
    public async Task A_node_that_stops_hands_over_to_one_that_is_caught_up()
    {
        await using var cluster = TestCluster.Make(5, shards: 1, replicas: 5);
        var disks = new TrickyDisk[5];
        for (var i = 0; i < 5; i++)
        {
            var node = i;
            await cluster.StartNodeAsync(i, inner => disks[node] = new TrickyDisk(inner));
        }

        // One other voter is alive and answers, but its disk hangs. It hangs only from here on: nodes that join need each other's disks.
        await cluster.LeadersAsync();
        await cluster.VotersAsync();
        var leader = await cluster.LeaderAsync(new ShardId(1));
        var hanging = leader == 0 ? 1 : 0;
        disks[hanging].HoldSyncs();
        try
        {
            // The disk works again after the stop: three voters of five that must all answer at once are too few for a busy machine.
            await StopUnderLoadAsync(cluster, leader, [.. cluster.Running.Where(i => i != hanging)], disks[hanging].ReleaseSyncs);
        }
        finally
        {
            disks[hanging].ReleaseSyncs();
        }
    }

    [Fact]
    public async Task A_node_that_nobody_can_stand_in_for_stops_all_the_same()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1);
        var leader = await cluster.LeaderAsync(new ShardId(1));
        foreach (var other in cluster.Running.Where(i => i != leader).ToArray())
        {
            await cluster.KillAsync(other);
        }

        await cluster.StopAsync(leader).WaitAsync(TimeSpan.FromSeconds(20), TestContext.Current.CancellationToken);
        Assert.True(cluster.Log.Has(2001, TestCluster.Id(leader).Value));
    }

    [Fact]
    public async Task The_last_promises_are_written_after_the_task_that_writes_them_has_ended()
    {
        await using var cluster = TestCluster.Make(1, shards: 1);
        var options = cluster.OptionsOf(0);
        var flags = FirstRing.FlagsOf(options);
        using var directory = DataDirectory.Open(
            new DataDirectoryOptions { Path = options.DataDir, Node = options.NodeId, Genesis = flags, ClusterId = 0 });
        directory.BeginCluster(flags.Compute().ClusterId, flags);
        using var wal = directory.OpenLog(options.Wal);
        var (writers, most, stop) = (0, 0, TestContext.Current.CancellationToken);
        using var goOn = new ManualResetEventSlim();
        var disk = new TrickyDisk(new FileDisk(options.DataDir))
        {
            Renaming = () =>
            {
                most = Math.Max(most, Interlocked.Increment(ref writers));
                goOn.Wait(stop);
                Interlocked.Decrement(ref writers);
            },
        };
        using var loops = new Machines.Sockets.EventLoops(1);
        await using var shell = new NodeShell(
            options,
            new NodeState(
                flags.Compute(), flags, [], HasEntered: false, directory.Incarnation, directory.BootNumber, wal,
                directory.OpenSnapshots(wal), directory.OpenCheckpoints(wal), static () => long.MaxValue, directory.Topology, [],
                directory.Host, [], directory.Retire)
            {
                Rollback = new RollbackFiles(disk, directory.Incarnation),
            },
            loops,
            cluster.Log);
        shell.Start(options.Http, options.Rpc, new Cluster.RedisAddresses(null, null));
        await Eventually.IsTrueAsync(() => Volatile.Read(ref writers) == 1, "the task writes");
        var stopping = Task.Run(shell.StopAsync, stop);
        await Task.Delay(TimeToWriteBeside, stop);
        goOn.Set();
        await stopping;
        Assert.Equal(1, most);
        Assert.NotEmpty(directory.Rollback.ReadPromises());
    }

    /// <summary>Stops a node while clients use the other nodes, and this node for as long as it listens.</summary>
    private static async Task StopUnderLoadAsync(TestCluster cluster, int stopped, int[] through, Action? afterwards = null)
    {
        using var enough = new CancellationTokenSource();
        using var leave = new CancellationTokenSource();
        var done = new int[cluster.Count];
        var load = through.SelectMany(node => Enumerable.Range(0, 16).Select(client => Task.Run(async () =>
        {
            var gateway = cluster[node].Gateway;
            var end = node == stopped ? leave.Token : enough.Token;
            for (var k = 0; !end.IsCancellationRequested; k++)
            {
                var key = $"{stopped}-{node}-{client}-{k % 50}";
                var write = await gateway.PutAsync(key, $"{k}");
                Assert.True(write.Result.Code == ResultCode.Ok, $"put {key} through {node}: {write.Result.Code} {write.Detail}");
                Interlocked.Increment(ref done[node]);
                if (!end.IsCancellationRequested)
                {
                    Assert.Equal($"{k}", await gateway.ReadAsync(key));
                }
            }
        }))).ToArray();
        bool Failed() => load.Any(t => t.IsFaulted);
        await Eventually.IsTrueAsync(() => Failed() || through.All(n => done[n] > 20), "the load runs");

        // A leaving HTTP port does the same: it accepts no new calls, and still answers those under way.
        await leave.CancelAsync();
        await cluster.StopAsync(stopped);
        afterwards?.Invoke();
        var before = done.ToArray();
        await Eventually.IsTrueAsync(
            () => Failed() || through.Where(n => n != stopped).All(n => done[n] > before[n] + 20), "the load goes on without it");
        await enough.CancelAsync();
        await Task.WhenAll(load);
        await cluster.LeaderAsync(new ShardId(1));
    }
}
