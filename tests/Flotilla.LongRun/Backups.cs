using Flotilla.LongRun.Cluster;
using Flotilla.LongRun.Loads;
using Flotilla.LongRun.Report;

namespace Flotilla.LongRun;

/// <summary>Takes a full backup and two incremental ones, and restores a prefix of the second beside the live records.</summary>
internal sealed class Backups(Fleet fleet, Records records, Plan plan, Journal journal)
{
    private const string Restored = "shop/restored/";

    public async Task RunAsync()
    {
        await UntilAsync(0.03);
        await BackUpAsync();

        await UntilAsync(0.4);
        var before = records.Acknowledged();
        await BackUpAsync();
        var after = records.Begun();

        await UntilAsync(0.62);
        await journal.DuringAsync(HappeningKind.Work, "restore", async () =>
            Tell(await fleet.AsUserAsync("shop", "restore", fleet.Backups, "--prefix", Records.FirstPart, "--as-prefix", Restored)));
        journal.Say($"restored: {await records.CheckFirstPartAsync(Restored, before, after)}");

        await UntilAsync(0.85);
        await BackUpAsync();
    }

    private Task BackUpAsync() => journal.DuringAsync(HappeningKind.Work, "backup", async () =>
        Tell(await fleet.AsUserAsync("backup", "backup", fleet.Backups, "--incremental")));

    // Leaves out the progress lines.
    private void Tell(string said) => journal.Say(string.Join(
        '\n', said.Split('\n').Where(static line => !line.StartsWith('[') && !line.StartsWith("checking:", StringComparison.Ordinal))));

    private Task UntilAsync(double share) => (plan.Duration * share) - journal.Elapsed is { Ticks: > 0 } left
        ? Task.Delay(left)
        : Task.CompletedTask;
}
