using System.CommandLine;
using System.Globalization;
using Flotilla.Cli.Backup;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Load;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Server;
using Flotilla.Wire.Backups;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla restore</c>.</summary>
internal sealed class RestoreCommand : CliCommand
{
    private static readonly Toggle Force = new(
        "--force", "Restore into a cluster with records: replaces those with the same keys and keeps all others");
    private static readonly Toggle Users = new(
        "--users", "Also bring back users, their rights and tokens, after a list of them; those of the same names are replaced");
    private static readonly Toggle OnlyUsers = new("--only-users", "Bring back users as --users does, and no records");
    private static readonly Toggle Yes = new("--yes", "Do not ask before users come back");
    private static readonly Flag<int> Clients =
        new("--clients", "N", "Batches that are sent at the same time", Readers.Number(1, 4096), "16");
    private static readonly Flag<TimeSpan> GiveUpAfter = new(
        "--give-up-after", "TIME", "Stop if nothing could be stored for this long",
        Readers.Time(TimeSpan.FromMilliseconds(1), TimeSpan.FromDays(365)),
        "1m");

    private readonly Argument<string> _file = new("FILE") { Description = "A file that `flotilla backup` wrote" };

    public RestoreCommand()
        : base(
            "restore",
            "Writes the records of a backup into a new cluster with any number of nodes and shards. "
                + "Checks the whole file first. Expiry times and idempotency keys are restored; versions are new.",
            "flotilla restore monday.flotilla", "into an empty cluster, with progress on a terminal",
            "flotilla restore monday.flotilla --users", "with the users of that day; shows them, and asks",
            "flotilla restore monday.flotilla --force", "into a cluster with records; also after Ctrl-C")
    {
        Add(_file);
        Use(Force, Users, OnlyUsers, Yes, Clients, GiveUpAfter);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var shell = invocation.Shell;
        var file = invocation.Argument(_file)!;
        var clients = invocation.Get(Clients);
        BackupSummary? found;
        SlotCover counting;
        uint modeEpoch;
        BackedUpUsers? users = null;
        using (var check = BackupReader.Open(file, shell.Time))
        {
            found = await BackupCommand.CheckAsync(invocation, check, "restore", file);
            counting = check.Cover;
            modeEpoch = check.ModeEpoch;
            users = found is null || !(invocation.Get(Users) || invocation.Get(OnlyUsers)) ? null : new BackedUpUsers(check.Users);
        }

        if (found is null)
        {
            return ExitCode.Failed;
        }

        // No idempotency keys: no other client writes these records, so a repeated put does no harm. The time to live is also
        // computed again for each attempt. Keys for millions of records would only cost the cluster memory.
        using var client =
            new FlotillaClient(BulkPuts.Options(CommonFlags.ClientOptions(invocation), clients) with { ExactlyOnce = false });
        if (!invocation.Get(Force) && !invocation.Get(OnlyUsers))
        {
            var first = await client.ListAsync(default, 1, null, shell.Stop);
            if (first.Document is not { } page)
            {
                return CommonFlags.Explain(invocation, first.Outcome, first.Error);
            }

            if (page.Items.Count > 0)
            {
                await shell.Err.WriteLineAsync(
                    $"flotilla restore: this cluster holds records, {Printable.Field(RecordBytes.KeyOf(page.Items[0]))} for one. "
                        + "Nothing was written. "
                        + "Restore into a new cluster (--endpoint), or write over records with the same keys with --force.");
                return ExitCode.Failed;
            }
        }

        if (users is not null && await RefuseUsersAsync(invocation, client, found, users) is { } refused)
        {
            return refused;
        }

        if (users is not null && invocation.Get(OnlyUsers))
        {
            return await RestoreUsersAsync(invocation, client, users);
        }

        var (warning, failure) = await NewVersions.BeginAsync(client.Options, modeEpoch, invocation.Get(GiveUpAfter), shell.Stop);
        if (failure is { } problem)
        {
            return CommonFlags.Explain(invocation, problem.Outcome, problem.Error);
        }

        if (warning is not null)
        {
            await shell.Err.WriteLineAsync($"flotilla restore: {warning}");
        }

        var started = shell.Time.GetTimestamp();
        var restorer = new Restorer(
            client, clients, invocation.Get(GiveUpAfter), said => shell.Err.WriteLine($"flotilla restore: {said}"));
        var progress = new ProgressLine(shell, Math.Max(1, found.Records), 0);
        using (var backup = BackupReader.Open(file, shell.Time))
        {
            var restoring = Task.Run(() => restorer.RunAsync(backup, counting, shell.Stop), CancellationToken.None);
            await progress.FollowAsync(restoring, () => (restorer.Restored, restorer.Restored + restorer.Expired));
            try
            {
                await restoring;
            }
            catch (BackupDamagedException damage)
            {
                await shell.Err.WriteLineAsync(
                    $"flotilla restore: {file} has changed since it was checked: {damage.Message}. "
                        + $"{restorer.Restored} records were stored; empty the cluster before you restore another backup.");
                return ExitCode.Failed;
            }
        }

        var complete = restorer.Failure is null && restorer.Restored + restorer.Expired == found.Records;
        var seconds = shell.Time.GetElapsedTime(started).TotalSeconds;
        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(shell.Out, new RestoreReport(
                restorer.Restored, restorer.Expired, restorer.Repeated, restorer.IdempotencyKeys, Math.Round(seconds, 3),
                Math.Round(restorer.Restored / Math.Max(seconds, 0.001), 1),
                complete, found.Content));
        }

        var extras = (restorer.IdempotencyKeys > 0 ? $", and {restorer.IdempotencyKeys:N0} idempotency keys" : "")
            + (restorer.IdempotencyKeysLeftOut > 0
                ? $", {restorer.IdempotencyKeysLeftOut:N0} idempotency keys left out, since the modes quorum and async keep none"
                : "")
            + (restorer.Expired > 0 ? $", {restorer.Expired} left out that have expired" : "")
            + (restorer.Repeated > 0 ? $", {restorer.Repeated} puts repeated after an unknown outcome" : "");
        await shell.Err.WriteLineAsync(string.Create(
            CultureInfo.InvariantCulture,
            $"{(complete ? "restored" : "stopped after")} {restorer.Restored:N0} of {found.Records:N0} records in "
                + $"{seconds:0.0} s ({restorer.Restored / Math.Max(seconds, 0.001):N0}/s){extras}, content {found.Content}"));
        if (complete)
        {
            if (users is not null)
            {
                return await RestoreUsersAsync(invocation, client, users);
            }

            if (Readers.IsHttps(invocation.WrittenAnywhere(CommonFlags.Endpoint)))
            {
                await shell.Err.WriteLineAsync("Users, their rights and tokens are not restored: --only-users brings them back.");
            }

            return ExitCode.Done;
        }

        if (restorer.Failure is { } refusal)
        {
            await shell.Err.WriteLineAsync($"flotilla restore: {refusal.Message}");
        }

        await shell.Err.WriteLineAsync(
            "Run the same command with --force to do it again from the beginning: putting the same records twice does no harm.");
        return restorer.Failure?.ExitCode ?? ExitCode.Interrupted;
    }

    /// <summary>Shows which users would come back, and asks. Returns an exit code if they must not, before anything is written.</summary>
    private static async Task<int?> RefuseUsersAsync(
        Invocation invocation, FlotillaClient client, BackupSummary found, BackedUpUsers users)
    {
        var shell = invocation.Shell;
        var present = await client.UsersAsync(shell.Stop);
        if (present.Document is null)
        {
            return CommonFlags.Explain(invocation, present.Outcome, present.Error);
        }

        await shell.Err.WriteLineAsync(
            $"{users.Count} users come back as they were at {found.BegunAt}, also what was revoked since:");
        foreach (var line in users.Lines(shell.Time.GetUtcNow()))
        {
            await shell.Err.WriteLineAsync(line);
        }

        return invocation.Get(Yes) || await Consent.AskAsync(shell, "", "Nothing was written.") ? null : ExitCode.Failed;
    }

    private static async Task<int> RestoreUsersAsync(Invocation invocation, FlotillaClient client, BackedUpUsers users)
    {
        if (await users.RestoreAsync(client, invocation.Shell.Stop) is { } failure)
        {
            var exit = CommonFlags.Explain(invocation, failure.Outcome, failure.Error);
            await invocation.Shell.Err.WriteLineAsync("Not all users are back. Run the command again with --only-users.");
            return exit;
        }

        await invocation.Shell.Err.WriteLineAsync($"restored {users.Count} users");
        return ExitCode.Done;
    }
}
