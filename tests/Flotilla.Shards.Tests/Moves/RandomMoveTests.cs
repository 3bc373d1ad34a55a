namespace Flotilla.Shards.Tests.Moves;

/// <summary>
/// Random moves, faults and clients with three shards. FLOTILLA_MOVE_SEEDS sets another number of seeds, or a range from..to.
/// </summary>
/// <remarks>
/// <para>After every entry a run checks that at most one shard serves each slot, that this shard has every acknowledged write once, that
/// a target begins with exactly the frozen records, and that replicas restored from images agree. In the end every move must end.</para>
/// <para>80 seeds found each of these bugs, which were put into the code on purpose: writes or reads of frozen slots are served; a source
/// unfreezes without an Abort; a move omits results or idempotency keys, or a later attempt does not send them again; a shard's own
/// session answers for a slot that has come back; a target stages chunks of an earlier attempt; records of frozen slots expire.</para>
/// </remarks>
public sealed class RandomMoveTests
{
    [Fact, Slow]
    [Trait("Hazard", "37")]
    [Trait("Hazard", "39")]
    [Trait("Hazard", "40")]
    [Trait("Hazard", "41")]
    [Trait("Hazard", "42")]
    [Trait("Hazard", "43")]
    [Trait("Hazard", "54")]
    public void Whatever_happens_a_slot_has_one_owner_who_has_all_that_was_acknowledged_and_nothing_twice()
    {
        var requested = (Environment.GetEnvironmentVariable("FLOTILLA_MOVE_SEEDS") ?? "20").Split("..");
        var (from, to) = requested.Length == 1 ? (1UL, ulong.Parse(requested[0])) : (ulong.Parse(requested[0]), ulong.Parse(requested[1]));
        var (accepts, aborts, done, unclear) = (0, 0, 0L, 0L);

        // If chance has aborted no move, further seeds run.
        for (var seed = from; seed <= to || (aborts == 0 && seed <= to + 100); seed++)
        {
            var world = new World(seed);
            try
            {
                world.Run(1200);
            }
            catch (Exception e) when (e is not Xunit.Sdk.XunitException)
            {
                Assert.Fail($"{world}: {e}");
            }

            accepts += world.Accepts;
            aborts += world.Aborts;
            done += world.Done;
            unclear += world.Unclear;
        }

        // The runs must do enough to prove anything.
        TestContext.Current.TestOutputHelper?.WriteLine($"{accepts} accepted, {aborts} aborted, {done} writes, {unclear} unclear");
        Assert.True(
            accepts > (int)(to - from) && aborts > 0 && done > 50 * (long)(to - from) && unclear < done / 4,
            $"{accepts} accepted, {aborts} aborted, {done} writes, {unclear} unclear");
    }
}
