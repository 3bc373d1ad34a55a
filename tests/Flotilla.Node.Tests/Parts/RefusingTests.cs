using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;

namespace Flotilla.Node.Tests.Parts;

/// <summary>Whom the timeline names for a time without writes.</summary>
public sealed class RefusingTests
{
    [Fact]
    public void The_dead_replica_is_named_and_not_one_that_was_late_before_and_after()
    {
        var (start, late, dead) = (new Instant(1), new NodeId("n2"), new NodeId("n3"));
        var refusing = new Refusing(start);
        foreach (var (silent, ms) in new[] { (late, 0), (late, 100), (dead, 150), (dead, 4900), (late, 4950) })
        {
            refusing.Note(silent, start.PlusMs(ms));
        }

        Assert.Equal(new RefusedWrites(dead, 5000), refusing.End(start.PlusMs(5000)));
    }
}
