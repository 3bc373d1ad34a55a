using System.Globalization;
using Flotilla.Node.Access;
using Flotilla.Wire.Peers;

namespace Flotilla.Server.Http;

/// <summary>
/// <c>PUT /backup?bytes=N</c> records a complete backup. Only the client knows that it is safely stored. With an <c>id</c> and without
/// <c>bytes</c>, the request records that a backup begins.
/// <para>The fields <c>id</c>, <c>series</c>, <c>replaces</c> and <c>folder</c> are identifiers that the client chooses. The cluster adopts
/// the backup's <c>series</c> if it has no series yet, or if its series is <c>replaces</c>.</para>
/// </summary>
internal static class LastBackupRoute
{
    /// <summary>
    /// This timeout is shorter than one attempt of the client, which would otherwise give up before it learns the reason.
    /// </summary>
    private static readonly TimeSpan Timeout = TimeSpan.FromMilliseconds(700);

    private static readonly string[] HexFields = ["id", "series", "replaces", "folder"];

    /// <summary>Answers a request.</summary>
    public static async Task AnswerAsync(HttpExchange exchange, string query, UserChanges changes)
    {
        var (fields, problem) = await FormFields.ReadAsync(exchange, query);
        if (Array.Find(HexFields, name => fields[name] is { } text && BackupSnapshotRoute.Parse(text) is null) is { } invalidField)
        {
            problem ??= $"\"{invalidField}\" must be 16 hexadecimal digits.";
        }

        var id = fields["id"]?.ToLowerInvariant();
        var series = fields["series"]?.ToLowerInvariant();
        var replaces = fields["replaces"]?.ToLowerInvariant();
        var folder = fields["folder"]?.ToLowerInvariant();
        var hasFieldOfCompleteBackup = (fields["bytes"] ?? series ?? replaces ?? folder) is not null;
        var isBeginning = id is not null && !hasFieldOfCompleteBackup;
        var hasValidSize = long.TryParse(fields["bytes"], NumberStyles.None, CultureInfo.InvariantCulture, out var bytes);
        if (!isBeginning && !hasValidSize)
        {
            problem ??= "\"bytes\" must be the size of the backup, 0 or more.";
        }

        if (problem is not null)
        {
            await exchange.Fail(Problems.BadRequest, problem);
            return;
        }

        exchange.AuditSubject = isBeginning ? $"begun as {id}" : $"complete with {bytes} bytes";
        var answer = isBeginning
            ? await changes.BeginBackupAsync(id!, Timeout)
            : await changes.RecordBackupAsync(bytes, Timeout, series, id, replaces, folder);
        await (answer.Code switch
        {
            ChangeCode.Done => exchange.SendNothing(204),
            ChangeCode.UnderWay => exchange.Fail(Problems.Indeterminate, "Recording the backup timed out."),
            _ => exchange.Fail(Problems.Of(answer.Code), answer.Detail),
        });
    }
}
