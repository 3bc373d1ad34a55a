using System.Diagnostics;
using Flotilla.Backup;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Load;

namespace Flotilla.Cli.Backups;

/// <summary>Prints the progress and the notices of <c>flotilla backup</c> and <c>flotilla restore</c> to standard error.</summary>
internal sealed class BackupOutput(Invocation invocation) : IReporter
{
    /// <inheritdoc/>
    public void Report(Notice notice)
    {
        var error = invocation.Shell.Err;
        switch (notice)
        {
            case Notice.Warning warning:
                invocation.Warn(warning.Text);
                break;
            case Notice.BackupStored stored:
                error.WriteLine($"stored as {stored.File}");
                break;
            case Notice.OlderBackupsDeleted deleted:
                error.WriteLine($"older backups deleted: {deleted.Count}");
                break;
            default:
                throw new UnreachableException($"There is no message for {notice}.");
        }
    }

    /// <inheritdoc/>
    public Task FollowAsync(Task step, Func<Progress> progress)
    {
        var first = progress();
        var label = first.Stage == ProgressStage.Verifying ? "checking: " : "";
        return new ProgressLine(invocation.Shell, first.Total, 0, label).FollowAsync(step, () =>
        {
            var current = progress();
            return (current.Records, current.Records + current.Expired);
        });
    }
}
