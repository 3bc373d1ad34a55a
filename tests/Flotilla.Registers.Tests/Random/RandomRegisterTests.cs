using Flotilla.Linearizability;

namespace Flotilla.Registers.Tests.Random;

/// <summary>Random epochs, faults and clients. FLOTILLA_REGISTER_SEEDS sets another number of seeds, or a range from..to.</summary>
/// <remarks>
/// <para>16 seeds found each of these bugs, which were put into the code on purpose:</para>
/// <list type="bullet">
/// <item>a read does not write back; a page is answered before its keys are written back;</item>
/// <item>a replica reports data that is not on its disk; an async replica answers a call before its disk has the data;</item>
/// <item>a merge is answered before the <c>sealed</c> milestone is durable, or reads one replica; a replica stores after the seal;</item>
/// <item>a Reopen drops the overlay; a write that the seal interrupted always counts as done, or always as not done;</item>
/// <item>a version is not above those that were read; questions carry no boot number; a majority lacks a reported expiry.</item>
/// </list>
/// <para>Only scenario 20 finds versions without a boot number. Two bugs have no effect, because other code does the same work: a start
/// that ignores its <c>sealed</c> milestone, and a comparison that repairs one side only.</para>
/// </remarks>
public sealed class RandomRegisterTests
{
    [Theory]
    [Trait("Hazard", "12")]
    [Trait("Hazard", "34")]
    [Trait("Hazard", "48")]
    [Trait("Hazard", "50")]
    [Trait("Hazard", "52")]
    [InlineData(3)]
    [InlineData(5)]
    public void By_majorities_every_history_is_linearizable_whatever_happens(int voters)
    {
        var total = (Done: 0, Refused: 0, Unclear: 0, Epochs: 0, Reopened: 0, Scanned: 0);
        foreach (var seed in Seeds())
        {
            var world = Play(seed, RegisterKind.Quorum, voters);
            var result = LinearizabilityChecker.Check(world.History);
            Assert.True(result.Ok, $"seed {seed}, {voters} voters: {result.Verdict} {result.Explanation}");
            total = (
                total.Done + world.Clients.Sum(c => c.Done),
                total.Refused + world.Clients.Sum(c => c.Refused),
                total.Unclear + world.Clients.Sum(c => c.Unclear),
                total.Epochs + world.Epochs,
                total.Reopened + world.Reopened,
                total.Scanned + world.Clients.Sum(c => c.Scanned));
        }

        Report(total);
    }

    [Fact]
    [Trait("Hazard", "12")]
    [Trait("Hazard", "51")]
    [Trait("Hazard", "52")]
    public void Without_majorities_all_become_equal_and_nothing_acknowledged_goes_but_to_a_later_write()
    {
        var total = (Done: 0, Refused: 0, Unclear: 0, Epochs: 0, Reopened: 0, Scanned: 0);
        foreach (var seed in Seeds())
        {
            var world = Play(seed, RegisterKind.Async, 3);
            total = (
                total.Done + world.Clients.Sum(c => c.Done),
                total.Refused + world.Clients.Sum(c => c.Refused),
                total.Unclear + world.Clients.Sum(c => c.Unclear),
                total.Epochs + world.Epochs,
                total.Reopened + world.Reopened,
                total.Scanned + world.Clients.Sum(c => c.Scanned));
        }

        Report(total);
    }

    [Fact]
    public void A_replica_that_starts_beyond_an_end_whose_mark_it_has_lost_ends_that_epoch_by_itself() =>
        Assert.True(Play(57, RegisterKind.Quorum, 5).Epochs > 0); // This seed once stopped a replica.

    [Fact]
    public void One_seed_is_one_history()
    {
        static string Of(Simulation world) => string.Join('\n', world.History);
        Assert.Equal(Of(Play(7, RegisterKind.Quorum, 3)), Of(Play(7, RegisterKind.Quorum, 3)));
        Assert.Equal(Of(Play(7, RegisterKind.Async, 3)), Of(Play(7, RegisterKind.Async, 3)));
    }

    private static Simulation Play(ulong seed, RegisterKind kind, int voters)
    {
        var world = new Simulation(seed, kind, voters);
        try
        {
            world.Run();
        }
        catch (Exception e)
        {
            throw new InvalidOperationException($"seed {seed}, {kind}, {voters} voters, {world.NowUs} us: {e.Message}", e);
        }

        return world;
    }

    private static IEnumerable<ulong> Seeds()
    {
        var requested = (Environment.GetEnvironmentVariable("FLOTILLA_REGISTER_SEEDS") ?? "16").Split("..");
        var (from, to) = requested.Length == 1 ? (1UL, ulong.Parse(requested[0])) : (ulong.Parse(requested[0]), ulong.Parse(requested[1]));
        for (var seed = from; seed <= to; seed++)
        {
            yield return seed;
        }
    }

    // The runs must do enough to prove anything: many calls succeed, epochs end, and some calls are refused or end unclear.
    private static void Report((int Done, int Refused, int Unclear, int Epochs, int Reopened, int Scanned) total)
    {
        var seeds = Seeds().Count();
        TestContext.Current.TestOutputHelper?.WriteLine($"{seeds} seeds: {total}");
        Assert.True(
            total.Done > 150 * seeds && total.Scanned > 10 * seeds && total.Refused > seeds && total.Epochs + total.Reopened > 2 * seeds,
            $"{total}");
    }
}
