using System.CommandLine;
using System.Text;
using Flotilla.Cli.Flags;
using Flotilla.Client;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla expire</c>.</summary>
internal sealed class ExpireCommand : CliCommand
{
    /// <summary>Reads a time to live.</summary>
    public static readonly Reader<TimeSpan> ReadLife = Readers.Time(TimeSpan.FromMilliseconds(1), TimeSpan.FromDays(36500));

    private readonly Argument<string> _key = new("KEY") { Description = "The key" };
    private readonly Argument<string> _time = new("TIME")
    {
        Description = "The time to live (TTL) from now, or never to remove the expiry",
    };

    public ExpireCommand()
        : base(
            "expire",
            "Sets or removes a record's expiry. The exit code is 3 if the record does not exist.",
            "flotilla expire session 30m", "the record expires in half an hour",
            "flotilla expire session never", "the record no longer expires")
    {
        Add(_key);
        Add(_time);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var (key, text) = (KeyArgument.Read(invocation, _key), invocation.Argument(_time) ?? "");
        TimeSpan? life = null;
        if (text is not "never")
        {
            life = ReadLife(text, out var time, out var expected)
                ? time
                : throw new UsageException($"TIME: never, or {expected}, not '{text}'");
        }

        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        return PutCommand.Report(invocation, key, await client.ExpireAsync(Encoding.UTF8.GetBytes(key), life, invocation.Shell.Stop));
    }
}
