using System.CommandLine;
using System.Text;
using System.Text.Unicode;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Server;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla get</c>.</summary>
internal sealed class GetCommand : CliCommand
{
    private static readonly Toggle Stale = new("--stale", "Read from the node that receives the request, even if its data is outdated");
    private static readonly Toggle Raw = new("--raw", "Print only the bytes of the value, without a newline");

    private readonly Argument<string[]> _keys = new("KEY")
    {
        Description = "The key. If you give several keys, they are read at the same point in time",
        Arity = ArgumentArity.OneOrMore,
    };

    public GetCommand()
        : base(
            "get",
            "Prints the value of one or more keys. Reads are linearizable unless you pass --stale.",
            "flotilla get hello", "prints the value and a newline; exit code 3 if the key is missing",
            "flotilla get hello --output json", "also prints the version and expiry",
            "flotilla get users/ann users/bob", "reads both atomically, and prints key, tab, value",
            "flotilla get photo --raw > cat.jpg", "writes the unchanged bytes")
    {
        Add(_keys);
        Use(Stale, Raw);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var keys = KeyArgument.Read(invocation, _keys);
        var json = CommonFlags.Json(invocation);
        var raw = invocation.Get(Raw);
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        if (keys.Length > 1)
        {
            return raw
                ? throw new UsageException("--raw works with one key only, because nothing separates several values")
                : await GetSeveralAsync(invocation, client, keys, json);
        }

        var key = keys[0];
        var result = await client.GetAsync(Encoding.UTF8.GetBytes(key), invocation.Get(Stale), invocation.Shell.Stop);
        if (result.Outcome != CallOutcome.Ok)
        {
            return CommonFlags.Explain(invocation, result.Outcome, result.Error);
        }

        if (json)
        {
            var isText = Utf8.IsValid(result.Value.Span);
            var record = new RecordDocument(
                key, null,
                isText ? Encoding.UTF8.GetString(result.Value.Span) : null,
                isText ? null : Convert.ToBase64String(result.Value.Span),
                result.Version ?? "");
            Json.WriteLine(
                invocation.Shell.Out, record with { Type = result.Type, ExpiresAtMs = result.ExpiresAt?.ToUnixTimeMilliseconds() });
            return ExitCode.Done;
        }

        new TypeNotice(invocation.Shell).Printed(Encoding.UTF8.GetBytes(key), result.Type);
        if (invocation.Shell.OutIsTerminal && !raw)
        {
            // Escape control characters, so that a value can't control the terminal.
            invocation.Shell.Out.WriteLine(Utf8.IsValid(result.Value.Span)
                ? Printable.Lines(Encoding.UTF8.GetString(result.Value.Span))
                : $"({result.Value.Length} bytes of binary data: use --raw or --output json)");
            return ExitCode.Done;
        }

        await invocation.Shell.StdOut.WriteAsync(result.Value);
        if (!raw)
        {
            await invocation.Shell.StdOut.WriteAsync("\n"u8.ToArray());
        }

        return ExitCode.Done;
    }

    // Print the records that exist even if some are missing. Exit code 3 tells that some are missing.
    private static async Task<int> GetSeveralAsync(Invocation invocation, FlotillaClient client, string[] keys, bool json)
    {
        var shell = invocation.Shell;
        var result = await client.GetManyAsync(
            [.. keys.Select(static key => (ReadOnlyMemory<byte>)Encoding.UTF8.GetBytes(key))], invocation.Get(Stale), shell.Stop);
        if (result.Document is not { } found)
        {
            return CommonFlags.Explain(invocation, result.Outcome, result.Error);
        }

        var types = new TypeNotice(shell);
        foreach (var record in found.Items)
        {
            if (json)
            {
                Json.WriteLine(shell.Out, record);
            }
            else
            {
                types.Printed(RecordBytes.KeyOf(record), record.Type);
                shell.Out.WriteLine($"{Printable.Field(RecordBytes.KeyOf(record))}\t{Printable.Field(RecordBytes.ValueOf(record))}");
            }
        }

        foreach (var missing in found.Missing)
        {
            await shell.Err.WriteLineAsync($"flotilla get: there is no {Printable.Field(missing.Key ?? missing.KeyBase64!)}");
        }

        return found.Missing.Count > 0 ? ExitCode.NotFound : ExitCode.Done;
    }
}
