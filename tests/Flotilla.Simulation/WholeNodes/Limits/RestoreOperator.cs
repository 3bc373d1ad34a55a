using Flotilla.Backup;
using Flotilla.Backup.Format;
using Flotilla.Backup.Restoring;
using Flotilla.Backup.Stores;
using Flotilla.Client;
using Flotilla.Machines;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Limits;

/// <summary>
/// An operator who restores a backup with the code of <c>flotilla restore</c> while faults strike. The restore must store every record. It
/// may refuse to begin while the cluster is unavailable, and the operator then runs it again.
/// </summary>
internal sealed class RestoreOperator(WholeRun run) : IReporter
{
    private static readonly RestoreOptions Options = new() { Workers = 4, GiveUpAfter = TimeSpan.FromMinutes(1) };

    public async Task RestoreAsync(MadeBackup made)
    {
        var outcome = await TryRestoreAsync(made);
        while (outcome is RestoreOutcome.Refused { Reason: RestoreRefusal.RequestFailed { Outcome: CallOutcome.Unavailable } })
        {
            run.Count("restore is run again");
            outcome = await TryRestoreAsync(made);
        }

        WholeRun.Require(outcome is RestoreOutcome.Complete, $"Restore: it ends as {outcome}");
        run.Count("restore");
    }

    public void Report(Notice notice)
    {
        var text = notice is Notice.RecordsWritten { Totals: var totals }
            ? $"has stored {totals.Restored} records and {totals.IdempotencyKeys} idempotency keys"
            : notice.ToString();
        run.World.Say($"RESTORE {text}");
    }

    public Task FollowAsync(Task step, Func<Progress> progress) => Task.CompletedTask;

    private async Task<RestoreOutcome> TryRestoreAsync(MadeBackup made)
    {
        using var file = new LocalFile(new MemoryStream(made.File));
        using var backup = await StoredBackup.OpenAsync("backup", file, folder: null, CancellationToken.None);
        var restore = new RestoreRun(Options, this, Machine.Current, CancellationToken.None);
        return await restore.RunAsync(backup, store: null, () => new SimulatedTransport(run));
    }
}
