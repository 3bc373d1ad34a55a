using Flotilla.Backup.Format;
using Flotilla.Backup.Reading;
using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Primitives;

namespace Flotilla.Backup.Restoring;

/// <summary>The result of the <see cref="RestoreChecks"/>.</summary>
internal closed record CheckResult
{
    /// <summary>All checks have passed, and the restore may write what the plan says.</summary>
    public sealed record Passed(RestorePlan Plan) : CheckResult;

    /// <summary>A check has failed, and the restore must write nothing.</summary>
    public sealed record Failed(RestoreRefusal Reason) : CheckResult;
}

/// <summary>
/// Everything that a restore checks before it writes. The checks change nothing in the cluster, and the first failure ends them:
/// <list type="number">
/// <item>The backup is complete and undamaged.</item>
/// <item>If only a part of the backup is selected, that part has a record.</item>
/// <item>The cluster has no records where the restore would write, unless the operator allows overwriting them.</item>
/// <item>The cluster is available. It reports its time, its limits, and the permissions of the user (<see cref="RestoreTarget"/>).</item>
/// <item>If users are restored, the cluster can accept them, and the operator confirms them.</item>
/// <item>The cluster would accept each record (<see cref="RecordValidator"/>), and its disks can hold them all
/// (<see cref="RestoreCapacity"/>).</item>
/// <item>The records fit into the cluster's quotas. This check only warns.</item>
/// </list>
/// A restore of only the users skips checks 3, 6 and 7. An instance runs the checks once.
/// </summary>
/// <param name="options">What to restore.</param>
/// <param name="reporter">Receives the progress, the warnings, and each refused record.</param>
/// <param name="time">The clock, whose time of day is known only after <see cref="RestoreOptions.StartClock"/>.</param>
/// <param name="stop">Cancels the checks.</param>
internal sealed class RestoreChecks(RestoreOptions options, IReporter reporter, TimeProvider time, CancellationToken stop)
{
    private readonly HashSet<string> _skippedKeys = new(StringComparer.Ordinal);

    private bool RestoresRecords => options.Scope != RestoreScope.Users;

    /// <summary>Runs the checks in their order.</summary>
    /// <param name="file">The backup.</param>
    /// <param name="connect">Returns the transport to the cluster. Called only after the backup itself has passed its checks.</param>
    /// <exception cref="Wire.Backups.BackupDamagedException">The backup is damaged or incomplete.</exception>
    public async Task<CheckResult> RunAsync(StoredBackup file, Func<IClusterTransport> connect)
    {
        var backup = await VerifyBackupAsync(file);
        var users = options.Scope == RestoreScope.Records ? null : new BackedUpUsers(backup.Access);
        if (backup.Summary.Records == 0 && !options.Selection.IsAll)
        {
            return new CheckResult.Failed(new RestoreRefusal.NothingSelected(backup.Summary.File));
        }

        var cluster = connect();
        if (RestoresRecords && !options.Overwrites && await CheckDestinationIsEmptyAsync(cluster) is { } destinationRefusal)
        {
            return new CheckResult.Failed(destinationRefusal);
        }

        var config = await WaitForClusterAsync(cluster.ConfigAsync);
        if (config.Document is null)
        {
            return new CheckResult.Failed(new RestoreRefusal.RequestFailed(config.Outcome, config.Error));
        }

        if (options.StartClock is { } startClock && await WaitForClusterAsync(startClock) is { Document: null } noTime)
        {
            return new CheckResult.Failed(new RestoreRefusal.RequestFailed(noTime.Outcome, noTime.Error));
        }

        var target = await RestoreTarget.QueryAsync(cluster, config.Document, reporter.Warn, stop);
        if (target.Level < FormatLevel.Oldest)
        {
            return new CheckResult.Failed(new RestoreRefusal.FormatLevelTooLow(
                $"the cluster has format level {target.Level}: upgrade it first, or restore with the flotilla of its own release"));
        }

        if (users is not null && await CheckUsersAsync(cluster, backup, users) is { } usersRefusal)
        {
            return new CheckResult.Failed(usersRefusal);
        }

        if (RestoresRecords)
        {
            var quotas = (await cluster.QuotasAsync(stop)).Document?.Quotas ?? [];
            if (await CheckRecordsAsync(target, backup, quotas) is { } recordsRefusal)
            {
                return new CheckResult.Failed(recordsRefusal);
            }

            foreach (var quota in SmallQuotas(quotas, target))
            {
                reporter.Report(new Notice.QuotaTooSmall(quota));
            }
        }

        return new CheckResult.Passed(new RestorePlan(cluster, backup, target, users, _skippedKeys));
    }

    /// <summary>Reads the whole backup, and throws if it is damaged.</summary>
    private async Task<VerifiedBackup> VerifyBackupAsync(StoredBackup file)
    {
        using var reader = new BackupReader(file, options.Selection);
        var summary = await reader.CheckAsync(reporter, stop);
        summary.WarnOfTransactions(reporter.Warn);
        return new VerifiedBackup(file, summary, reader.Cover, reader.Extremes, reader.ModeEpoch, reader.Users);
    }

    /// <summary>Searches the cluster for a record where the restore would write. Returns null if there is none.</summary>
    private async Task<RestoreRefusal?> CheckDestinationIsEmptyAsync(IClusterTransport cluster)
    {
        var destination = options.Selection.Destination;
        string? cursor = null;
        do
        {
            // The first record usually decides. More pages are needed only to skip the records of other Redis databases.
            var listed = await cluster.ListAsync(destination.Prefix, limit: cursor is null ? 1 : 1000, cursor, stop);
            if (listed.Document is not { } page)
            {
                return new RestoreRefusal.RequestFailed(listed.Outcome, listed.Error);
            }

            if (page.Items.Select(RecordBytes.KeyOf).FirstOrDefault(key => destination.Has(key)) is { } key)
            {
                return new RestoreRefusal.DestinationNotEmpty(key);
            }

            cursor = page.Cursor;
        }
        while (cursor is not null);
        return null;
    }

    /// <summary>Repeats a request while the cluster is unavailable, because the cluster may still be starting.</summary>
    private async Task<DocumentResult<T>> WaitForClusterAsync<T>(Func<CancellationToken, ValueTask<DocumentResult<T>>> request)
        where T : class
    {
        var started = time.GetTimestamp();
        while (true)
        {
            var result = await request(stop);
            if (result.Outcome != CallOutcome.Unavailable || time.GetElapsedTime(started) >= options.GiveUpAfter)
            {
                return result;
            }
        }
    }

    /// <summary>Returns null if the cluster can accept the backup's users and quotas, and the operator confirms them.</summary>
    private async Task<RestoreRefusal?> CheckUsersAsync(IClusterTransport cluster, VerifiedBackup backup, BackedUpUsers users)
    {
        // Listing the users fails if the cluster has no access control, or if the user who runs the restore may not manage users.
        if (!users.HasOnlySettings && await cluster.UsersAsync(stop) is { Document: null } failed)
        {
            return new RestoreRefusal.RequestFailed(failed.Outcome, failed.Error);
        }

        return await options.ConfirmUsers(users, backup.Summary) ? null : new RestoreRefusal.UsersNotConfirmed();
    }

    /// <summary>
    /// Reports each record that the cluster would refuse, and each node whose disk is too small. Returns null if the restore may continue.
    /// </summary>
    private async Task<RestoreRefusal?> CheckRecordsAsync(RestoreTarget target, VerifiedBackup backup, IReadOnlyList<QuotaDocument> quotas)
    {
        using var validator = new RecordValidator(target, options.Selection, time.UtcMs(), OnRecordRefused);
        var acceptsAll = validator.TryWithoutReading(backup.Extremes, backup.Cover);
        target.Capacity.CompressedBytes = backup.File.BytesWithBases;

        // The records may fit after all if some have expired, which only reading them shows.
        var lacksSpace = target.Capacity.Shortages.Any() || SmallQuotas(quotas, target).Any();
        if (!acceptsAll || (lacksSpace && backup.Extremes.ExpiresAtMs > 0))
        {
            target.Capacity.Clear();
            using var reader = validator.ReaderOf(backup.File, backup.Cover, stop);
            await reader.CheckAsync(reporter, stop);
        }

        var refusesIdempotencyKeys = validator.HasIdempotencyKeys && !target.MayWrite([]);
        if (refusesIdempotencyKeys)
        {
            reporter.Report(new Notice.IdempotencyKeysRefused());
        }

        foreach (var shortage in target.Capacity.Shortages)
        {
            reporter.Warn(shortage);
        }

        if (target.Capacity.IsTooSmall)
        {
            return new RestoreRefusal.NotEnoughSpace();
        }

        if (options.SkipsRefused)
        {
            return null;
        }

        if (validator.Refused > 0)
        {
            return new RestoreRefusal.RecordsRefused(validator.Refused, backup.Cover.Records);
        }

        return refusesIdempotencyKeys ? new RestoreRefusal.IdempotencyKeysRefused() : null;
    }

    private void OnRecordRefused(byte[] key, string reason)
    {
        reporter.Report(new Notice.RecordRefused(key, reason));
        if (options.SkipsRefused)
        {
            _skippedKeys.Add(Convert.ToBase64String(key));
        }
    }

    /// <summary>The quotas that cover some of the restored keys, and have less free space than all restored values need.</summary>
    private IEnumerable<QuotaDocument> SmallQuotas(IReadOnlyList<QuotaDocument> quotas, RestoreTarget target) =>
        quotas.Where(quota => quota.Bytes + target.Capacity.Bytes > quota.MaxBytes && options.Selection.Destination.Overlaps(quota.Prefix));
}
