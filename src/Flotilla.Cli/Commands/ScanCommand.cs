using System.Text;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Server;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla scan</c>.</summary>
internal sealed class ScanCommand : CliCommand
{
    private const int PageSize = 1000;
    private static readonly Flag<string> Prefix = new("--prefix", "TEXT", "Include only keys with this prefix", Readers.Text, "");
    private static readonly Flag<int> Limit = new("--limit", "N", "Print at most this many records", Readers.Number(1, int.MaxValue));
    private static readonly Toggle KeysOnly = new("--keys", "Print only the keys");

    public ScanCommand()
        : base(
            "scan",
            "Prints records in key order, as key, tab, value. With --output json, each record is one JSON line, which `load` can import.",
            "flotilla scan --prefix user/ --limit 10", "the first ten keys with the prefix",
            "flotilla scan --output json > all.jsonl", "exports for `flotilla load`; use a backup for Redis collections",
            "flotilla scan --keys | wc -l", "counts the keys")
    {
        Use(Prefix, Limit, KeysOnly);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var shell = invocation.Shell;
        var json = CommonFlags.Json(invocation);
        var keysOnly = invocation.Get(KeysOnly);
        var remaining = invocation.TryGet(Limit, out var limit) ? limit : int.MaxValue;
        var types = new TypeNotice(shell);
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        var prefix = Encoding.UTF8.GetBytes(invocation.Get(Prefix));
        await foreach (var page in client.ScanAsync(prefix, Math.Min(remaining, PageSize), shell.Stop))
        {
            if (page.Document is null)
            {
                // The printed records are correct, but the exit code must show that some are missing.
                await shell.Out.FlushAsync(shell.Stop);
                return CommonFlags.Explain(invocation, page.Outcome, page.Error);
            }

            foreach (var record in page.Document.Items)
            {
                if (json)
                {
                    Json.WriteLine(shell.Out, keysOnly ? record with { Value = null, ValueBase64 = null } : record);
                }
                else
                {
                    types.Printed(RecordBytes.KeyOf(record), keysOnly ? null : record.Type);
                    var key = Printable.Field(RecordBytes.KeyOf(record));
                    shell.Out.WriteLine(keysOnly ? key : $"{key}\t{Printable.Field(RecordBytes.ValueOf(record))}");
                }

                remaining--;
                if (remaining == 0)
                {
                    shell.SyncOut();
                    return ExitCode.Done;
                }
            }
        }

        shell.SyncOut();
        return ExitCode.Done;
    }
}
