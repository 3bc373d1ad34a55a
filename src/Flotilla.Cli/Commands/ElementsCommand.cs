using System.CommandLine;
using System.Text;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Server;
using Flotilla.Server.Requests;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla elements</c>.</summary>
internal sealed class ElementsCommand : CliCommand
{
    private static readonly Flag<int> Limit = new("--limit", "N", "Print at most this many elements", Readers.Number(1, int.MaxValue));

    private readonly Argument<string> _key = new("KEY") { Description = "The key" };

    public ElementsCommand()
        : base(
            "elements",
            "Prints the elements of a Redis list, set, sorted set, hash or stream. Each element is one line of tab-separated fields.",
            "flotilla elements jobs --limit 10", "the first ten elements",
            "flotilla elements '{redis:1}jobs' --output json", "all elements of a key in Redis database 1")
    {
        Add(_key);
        Use(Limit);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var (shell, json) = (invocation.Shell, CommonFlags.Json(invocation));
        var key = Encoding.UTF8.GetBytes(KeyArgument.Read(invocation, _key));
        var remaining = invocation.TryGet(Limit, out var limit) ? limit : long.MaxValue;
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        var cursor = ElementPage.First;
        while (cursor is not null && remaining > 0)
        {
            var pageSize = (int)Math.Min(remaining, ElementPage.MaxCount);
            var (outcome, page, error) = await client.ElementsAsync(key, pageSize, cursor, shell.Stop);
            if (page is null)
            {
                await shell.Out.FlushAsync(shell.Stop);
                return CommonFlags.Explain(invocation, outcome, error);
            }

            foreach (var element in page.Items.Take(int.CreateSaturating(remaining)))
            {
                if (json)
                {
                    Json.WriteLine(shell.Out, element);
                }
                else
                {
                    shell.Out.WriteLine(LineOf(element));
                }
            }

            cursor = page.Cursor;
            remaining -= page.Items.Count;
        }

        return ExitCode.Done;
    }

    // An element has only the members that its collection's type uses. A stream entry has nested fields, which go on the same line.
    private static string LineOf(ElementDocument element)
    {
        string?[] parts = [element.Id, Show(element.Name, element.NameBase64), Show(element.Value, element.ValueBase64), element.Score];
        return string.Join('\t', parts.OfType<string>().Concat(element.Fields?.Select(LineOf) ?? []));
    }

    private static string? Show(string? text, string? base64) => (text, base64) switch
    {
        (not null, _) => Printable.Field(text),
        (null, not null) => Printable.Field(Convert.FromBase64String(base64)),
        _ => null,
    };
}
