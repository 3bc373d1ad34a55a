using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Node.Operations.Meters;
using Flotilla.Raft;
using Flotilla.Server.Requests;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Server.Tests.Fakes;

/// <summary>The services of a process that reaches no other one. A test replaces those that it is about.</summary>
internal sealed class FakeCluster : IWatches, IBackupSnapshots, IReports, IInsightCalls
{
    private const string Reason = "no shard answers";

    public IReadOnlyList<ProcessReport> All => [];

    public IEnumerable<NodeId> Connected => [];

    public static ClusterServices Services()
    {
        var fake = new FakeCluster();
        return new ClusterServices(fake, new FakeChanges(), fake, new UserChanges(new FakeAccess()), fake, fake);
    }

    public ValueTask<WatchOpening> OpenAsync(WatchRequest request, CancellationToken cancellation) =>
        new(new WatchOpening(WatchOutcome.NoQuorum, null, Reason));

    public Task<BackupSnapshot> CreateAsync() => Task.FromResult(new BackupSnapshot(ResultCode.NoQuorum, Reason));

    public Task<ReadOnlyMemory<byte>> QueryAsync(NodeId process, ReadOnlyMemory<byte> question, int timeoutMs) =>
        Task.FromResult(ReadOnlyMemory<byte>.Empty);

    public void Renew(ulong snapshotId)
    {
    }

    public void Drop(ulong snapshotId)
    {
    }

    public void Request()
    {
    }

    public void Forget()
    {
    }

    public void Tell(Incident incident)
    {
    }

    public void Refuse()
    {
    }

    public void Serve(Func<ReadOnlyMemory<byte>, Task<byte[]>> answer)
    {
    }
}
