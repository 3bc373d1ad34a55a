using System.Globalization;
using System.Text;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Server;

namespace Flotilla.Cli.Commands;

/// <summary>Runs <c>flotilla del --prefix</c>. Methods return the exit code.</summary>
internal sealed class PrefixDeletion(Invocation invocation, FlotillaClient client, string prefix)
{
    private const int KeysShown = 10;

    // Counting reads all records, which would keep the question waiting for a large prefix.
    private const int MaxCountInQuestion = 10_000;

    private readonly byte[] _prefix = Encoding.UTF8.GetBytes(prefix);

    private Shell Shell => invocation.Shell;

    /// <summary>Shows what would be deleted.</summary>
    public async Task<int> DryRunAsync()
    {
        var found = await FindAsync(long.MaxValue);
        if (found.Outcome != CallOutcome.Ok)
        {
            return CommonFlags.Explain(invocation, found.Outcome, found.Error);
        }

        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(Shell.Out, new PrefixDryRunDocument(prefix, found.Count));
        }
        else
        {
            Shell.Out.Write($"would delete {found.Count}\n{Sample(found)}");
        }

        return ExitCode.Done;
    }

    /// <summary>Deletes the records. On a terminal it asks first, unless <paramref name="isConfirmed"/>.</summary>
    public async Task<int> RunAsync(bool isConfirmed)
    {
        if (!isConfirmed && Shell is { InIsTerminal: true, ErrIsTerminal: true })
        {
            var found = await FindAsync(MaxCountInQuestion);
            if (found.Outcome != CallOutcome.Ok)
            {
                return CommonFlags.Explain(invocation, found.Outcome, found.Error);
            }

            if (found.Count == 0)
            {
                return Report(deleted: 0); // A record that appears from now on has not been confirmed.
            }

            if (!await Consent.AskAsync(Shell, Warning(found), "Nothing was deleted."))
            {
                return ExitCode.Failed;
            }
        }

        var result = await client.DeletePrefixAsync(_prefix, Shell.Stop);
        return result.Outcome == CallOutcome.Ok ? Report(result.Deleted) : CommonFlags.Explain(invocation, result.Outcome, result.Error);
    }

    private static string Sample(Found found) =>
        string.Concat(found.FirstKeys.Select(static key => $"  {key}\n")) + (found.Count > found.FirstKeys.Count ? "  …\n" : "");

    private string Warning(Found found)
    {
        var count = found.Count > MaxCountInQuestion
            ? string.Create(CultureInfo.InvariantCulture, $"more than {MaxCountInQuestion:N0}")
            : found.Count.ToString("N0", CultureInfo.InvariantCulture);
        return $"This permanently deletes all records whose keys begin with '{Printable.Field(prefix)}'. "
            + $"The cluster has {count} of them:\n{Sample(found)}";
    }

    private int Report(long deleted)
    {
        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(Shell.Out, new DeletedPrefixDocument(prefix, deleted));
        }
        else
        {
            Shell.Out.WriteLine($"deleted {deleted}");
        }

        return ExitCode.Done;
    }

    /// <summary>Counts the records with the prefix. Stops as soon as it has seen more than <paramref name="maxCount"/>.</summary>
    private async Task<Found> FindAsync(long maxCount)
    {
        var count = 0L;
        var firstKeys = new List<string>();
        await foreach (var page in client.ScanAsync(_prefix, cancel: Shell.Stop))
        {
            if (page.Document is not { Items: var records })
            {
                return new Found(page.Outcome, page.Error, count, firstKeys);
            }

            count += records.Count;
            firstKeys.AddRange(records.Take(KeysShown - firstKeys.Count).Select(static item => Printable.Field(RecordBytes.KeyOf(item))));
            if (count > maxCount)
            {
                break;
            }
        }

        return new Found(CallOutcome.Ok, null, count, firstKeys);
    }

    private sealed record Found(CallOutcome Outcome, CallError? Error, long Count, List<string> FirstKeys);
}
