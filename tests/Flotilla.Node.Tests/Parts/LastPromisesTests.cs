using Flotilla.Machines.Disk;
using Flotilla.Node.Operations.Joining;
using Flotilla.Raft;
using Flotilla.Storage;
using Flotilla.Storage.Identity;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node.Tests.Parts;

/// <summary>On real threads, because no two writes of a file overlap in the simulator.</summary>
public sealed class LastPromisesTests : IDisposable
{
    private static readonly TimeSpan TimeToWriteBeside = TimeSpan.FromMilliseconds(300);
    private readonly string _path = Directory.CreateTempSubdirectory("flotilla-promises-").FullName;

    public void Dispose() => Directory.Delete(_path, recursive: true);

    [Fact, Slow]
    public async Task The_last_promises_are_written_after_the_task_that_writes_them_has_ended()
    {
        var (self, stop) = (new NodeId("n1"), TestContext.Current.CancellationToken);
        var options = new NodeOptions
        {
            NodeId = self,
            Http = new("127.0.0.1", 0),
            Rpc = new("127.0.0.1", 0),
            DataDir = _path,
            InitialCluster = [new(self, "n1:1")],
        };
        var flags = Bootstrapper.FlagsOf(options);
        using var directory = DataDirectory.Open(new DataDirectoryOptions { Path = _path, Node = self, Genesis = flags, ClusterId = 0 });
        directory.BeginCluster(flags.Compute().ClusterId, flags);
        using var wal = directory.OpenLog(options.Wal);
        using var goOn = new ManualResetEventSlim();
        var disk = new SlowRenames(new FileDisk(_path), goOn);
        using var loops = new Machines.Sockets.EventLoops(1);
        var records = directory.OpenRecords();
        var state = new NodeState(
            flags.Compute(), flags, [], HasEntered: false, directory.Incarnation, directory.BootNumber, wal,
            directory.OpenCheckpoints(wal), static () => long.MaxValue, directory.Topology, [], directory.Host, [], directory.Retire)
        {
            Records = records,
            KeepDeleted = directory.Delete,
            MemberBudgets = directory.MemberBudgets,
            Rollback = new RollbackFiles(disk, directory.Incarnation),
        };
        await using var shell = new NodeShell(options, state, loops, NullLoggerFactory.Instance);
        shell.Start(options.Http, options.Rpc, new Cluster.RedisAddresses(null, null));
        await Eventually.IsTrueAsync(() => disk.Begun == 1, "the task writes");
        var stopping = Task.Run(() => shell.StopAsync(static () => Task.CompletedTask), stop);
        await Task.Delay(TimeToWriteBeside, stop);
        var begun = disk.Begun;
        goOn.Set();
        await stopping;
        Assert.Equal((1, 2), (begun, disk.Begun));
        Assert.NotEmpty(directory.Rollback.ReadPromises());
    }

    private sealed class SlowRenames(IDisk disk, ManualResetEventSlim goOn) : IDisk
    {
        private int _begun;

        public int Begun => Volatile.Read(ref _begun);

        public long FreeBytes => disk.FreeBytes;

        public IReadOnlyList<string> List() => disk.List();

        public IDiskFile Open(string name) => disk.Open(name);

        public void Delete(string name) => disk.Delete(name);

        public void SyncDirectory() => disk.SyncDirectory();

        public void Rename(string from, string to)
        {
            Interlocked.Increment(ref _begun);
            goOn.Wait();
            disk.Rename(from, to);
        }
    }
}
