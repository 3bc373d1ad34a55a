using System.Text.Json;
using Flotilla.Client;
using Flotilla.Contracts.Calls;
using Flotilla.Contracts.Http;

namespace Flotilla.Backup.Transport;

/// <summary>
/// Ends a command that would otherwise retry or wait, because its error is one of the <see cref="FinalRefusals"/>.
/// The command line reports it like any other refused call, with exit code 1.
/// </summary>
internal sealed class RefusedException(CallError error) : Exception($"{error.Message} ({error.Code})")
{
    /// <summary>The cluster's answer, or why no endpoint can be used.</summary>
    public CallError Error => error;

    /// <summary>Whether a call of the client has ended with a final refusal. The client has tried its other endpoints by then.</summary>
    public static bool IsRefusal(CallOutcome outcome, CallError? error) =>
        outcome == CallOutcome.Failed && error is not null && (IsDenial(error) || FinalRefusals.IsOfAddress(error.Code));

    /// <inheritdoc cref="FinalRefusals.IsDenial"/>
    public static bool IsDenial(CallError error) => FinalRefusals.IsDenial(error.Status, error.Code);

    /// <summary>Returns the result of a call, unless it is a final refusal.</summary>
    /// <exception cref="RefusedException">The result is a final refusal.</exception>
    public static DocumentResult<T> Check<T>(DocumentResult<T> result)
        where T : class => IsRefusal(result.Outcome, result.Error) ? throw new RefusedException(result.Error!) : result;

    /// <summary>
    /// Called after a request has failed at every address that was tried. Ends the command if one address denied the request, or if no
    /// address can be used.
    /// </summary>
    /// <param name="errors">The errors of the addresses that have answered, or whose certificates were rejected.</param>
    /// <param name="addresses">The total number of addresses.</param>
    /// <exception cref="RefusedException">Another attempt would fail too.</exception>
    public static void Check(List<CallError> errors, int addresses)
    {
        if (errors.Find(IsDenial) is { } denial)
        {
            throw new RefusedException(denial);
        }

        var haveAllFailed = errors.Count > 0 && errors.Count == addresses;
        if (haveAllFailed && errors.TrueForAll(static error => FinalRefusals.IsOfAddress(error.Code)))
        {
            throw new RefusedException(errors[0]);
        }
    }

    /// <summary>Reads the error from an answer without success, for requests that bypass the client.</summary>
    public static async Task<CallError> ErrorOfAsync(HttpResponseMessage answer, CancellationToken cancel)
    {
        var status = (int)answer.StatusCode;
        var unexplained = new CallError($"http_{status}", $"the server answered {status}", status);
        try
        {
            var problem = JsonSerializer.Deserialize(await answer.Content.ReadAsByteArrayAsync(cancel), DocumentsJson.Default.Problem);
            return problem is { Code: { } code, Detail: { } detail } ? new CallError(code, detail, status) : unexplained;
        }
        catch (JsonException)
        {
            return unexplained;
        }
    }

    /// <summary>The error for a request that has failed because TLS with the server is not possible; null for other failures.</summary>
    public static CallError? TlsErrorOf(Exception failure) =>
        FinalRefusals.HandshakeIn(failure) is { } handshake ? new CallError(FinalRefusals.TlsFailed, handshake.Message, 0) : null;
}
