using Flotilla.Data.Cache;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Testing.Records;
using Flotilla.Topology;

namespace Flotilla.Node.Tests.Parts;

public sealed class DeadlinesTests
{
    private static readonly NodeId Node = new("a");

    [Fact]
    public void Whatever_is_set_comes_up_at_its_newest_deadline_and_once()
    {
        var random = new Random(5);
        var deadlines = new Deadlines();
        var replicas = Enumerable.Range(1, 20).Select(Make).ToArray();
        var wanted = replicas.ToDictionary(static hosted => hosted, static _ => Instant.Never);
        for (var now = new Instant(0); now.Microseconds < 50_000; now = new Instant(now.Microseconds + random.Next(20)))
        {
            var changed = replicas[random.Next(replicas.Length)];
            wanted[changed] = random.Next(10) == 0 ? Instant.Never : new Instant(now.Microseconds + random.Next(500));
            deadlines.Set(changed, wanted[changed]);
            Assert.Equal(wanted.Values.Min(), deadlines.Next);

            var due = new List<HostedReplica>();
            while (deadlines.TakeDue(now) is { } hosted)
            {
                due.Add(hosted);
            }

            Assert.Equal(replicas.Where(hosted => wanted[hosted] <= now).ToHashSet(), due.ToHashSet());
            Assert.Equal(due.Count, due.Distinct().Count());
            due.ForEach(hosted => wanted[hosted] = Instant.Never);
        }
    }

    [Fact]
    public void A_replica_that_was_taken_away_never_comes_up()
    {
        var deadlines = new Deadlines();
        var gone = Make(1);
        deadlines.Set(gone, new Instant(5));
        gone.End();
        Assert.Equal(Instant.Never, deadlines.Next);
        Assert.Null(deadlines.TakeDue(new Instant(10)));
    }

    internal static HostedReplica Make(int number)
    {
        var shard = new ShardGenesis(new ShardId((ushort)number), new GroupId((ulong)number), [Node], [new Slot(1)]);
        var replica = new Replica(
            shard, Node, new Incarnation(1), new ReplicaOptions(), RaftRecovery.Empty, 1, NodeClock.Read(),
            new CachedStore(1, new CheckedSlabs()).Records);
        return new HostedReplica(loop: null!, shard, Node, replica);
    }
}
