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
    private static readonly Toggle DryRun = new("--dry-run", "With --prefix: count the records and show the first keys, but delete nothing")
    {
        IsOnlyTyped = true,
    };
    private static readonly Toggle Yes = new("--yes", "With --prefix: do not ask for confirmation on a terminal");

    private readonly Argument<string> _key = new("KEY") { Description = "The key" };

    public DelCommand()
        : base(
            "del",
            "Deletes a record, or all records with a key prefix. The exit code is 3 if a single record does not exist.",
            "flotilla del hello", "deletes the record",
            "flotilla del hello --if-version 1.0.42.0", "deletes the record only if it has not changed",
            "flotilla del --prefix cache/ --dry-run", "shows what would be deleted",
            "flotilla del --prefix cache/", "asks on a terminal, deletes the records, and prints their number")
    {
        Add(_key);
        Use(IfVersion, Prefix, DryRun, Yes);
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
            if (version is not null)
            {
                throw new UsageException("--if-version is for one record, and can't be combined with --prefix");
            }

            var deletion = new PrefixDeletion(invocation, client, key);
            return await (invocation.Get(DryRun) ? deletion.DryRunAsync() : deletion.RunAsync(isConfirmed: invocation.Get(Yes)));
        }

        if (invocation.Get(DryRun))
        {
            throw new UsageException("--dry-run needs --prefix. To see a single record, use `flotilla get`");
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
}
