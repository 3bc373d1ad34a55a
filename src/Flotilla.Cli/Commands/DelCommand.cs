using System.CommandLine;
using System.Text;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla del</c>.</summary>
internal sealed class DelCommand : CliCommand
{
    private static readonly Flag<string> IfVersion = new(
        "--if-version", "VERSION", "Delete the record only if it has this version", Readers.SomeText);
    private static readonly Toggle Prefix = new("--prefix", "Delete all records whose keys begin with KEY") { IsOnlyTyped = true };

    private readonly Argument<string> _key = new("KEY") { Description = "The key" };

    public DelCommand()
        : base(
            "del",
            "Deletes a record, or all records with a key prefix. The exit code is 3 if a single record does not exist.",
            "flotilla del hello", "deletes the record",
            "flotilla del hello --if-version 1.0.42.0", "deletes the record only if it has not changed",
            "flotilla del --prefix cache/", "deletes the records page by page, and prints their number")
    {
        Add(_key);
        Use(IfVersion, Prefix);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var key = KeyArgument.Read(invocation, _key);
        var json = CommonFlags.Json(invocation);
        var version = invocation.TryGet(IfVersion, out var given) ? VersionText.Check(given) : null;
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        if (invocation.Get(Prefix))
        {
            return version is null
                ? await DeleteAllAsync(invocation, client, key)
                : throw new UsageException("--if-version is for one record, and can't be combined with --prefix");
        }

        var result = await client.DeleteAsync(Encoding.UTF8.GetBytes(key), version, invocation.Shell.Stop);
        if (json && result.Outcome is (CallOutcome.Ok or CallOutcome.NotFound))
        {
            Json.WriteLine(invocation.Shell.Out, new DeleteResponse(key, null, result.Outcome == CallOutcome.Ok));
            return ExitCode.Of(result.Outcome);
        }

        if (result.Outcome != CallOutcome.Ok)
        {
            return CommonFlags.Explain(invocation, result.Outcome, result.Error);
        }

        invocation.Shell.Out.WriteLine("OK");
        return ExitCode.Done;
    }

    private static async Task<int> DeleteAllAsync(Invocation invocation, FlotillaClient client, string prefix)
    {
        var result = await client.DeletePrefixAsync(Encoding.UTF8.GetBytes(prefix), invocation.Shell.Stop);
        if (result.Outcome != CallOutcome.Ok)
        {
            return CommonFlags.Explain(invocation, result.Outcome, result.Error);
        }

        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(invocation.Shell.Out, new DeletedPrefixDocument(prefix, result.Deleted));
        }
        else
        {
            invocation.Shell.Out.WriteLine($"deleted {result.Deleted}");
        }

        return ExitCode.Done;
    }
}
