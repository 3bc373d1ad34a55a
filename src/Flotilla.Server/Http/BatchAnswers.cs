using System.Text.Encodings.Web;
using System.Text.Json;
using Flotilla.Node;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Http;

/// <summary>Writes the response to a batch, <c>{"results":[…]}</c>, in chunks, as fast as the client reads.</summary>
internal static class BatchAnswers
{
    private const int ChunkBytes = 32 << 10;

    private static readonly JsonEncodedText Status = JsonEncodedText.Encode("status");
    private static readonly JsonEncodedText Deleted = JsonEncodedText.Encode("deleted");
    private static readonly JsonEncodedText Version = JsonEncodedText.Encode("version");
    private static readonly JsonWriterOptions Json = new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping, SkipValidation = true };

    /// <summary>Writes a result for each item of the batch.</summary>
    /// <param name="exchange">The request.</param>
    /// <param name="maxBytes">
    /// The most bytes of values in the answer. The first value is always sent; later gets that do not fit are answered <c>overloaded</c>.
    /// </param>
    /// <param name="batch">The batch.</param>
    /// <param name="answers">The result of each command.</param>
    public static async Task Send(HttpExchange exchange, int maxBytes, BatchBody batch, Answer[] answers)
    {
        // Replace the values that do not fit into the response by errors, and reserve memory for the copies that the response keeps.
        var valueTypes = BatchAnswerLimit.Share(answers, maxBytes, answer => !answer.HoldsValue
            || exchange.Permit.TryHold(exchange.Permit.Bytes + answer.Result.Value.Length));
        RecordAnswers.SetGuaranteeHeaders(exchange, Guarantees.Of(answers));
        var output = await exchange.Begin(200, "application/json");
        using var waitingForClient = exchange.AwaitClient();
        try
        {
            await using var writer = new Utf8JsonWriter(output, Json);
            writer.WriteStartObject();
            writer.WriteStartArray("results"u8);
            var sentBytes = 0L;

            // A null item of the request has no command and no answer, and gets a null result. So items and answers are counted separately.
            var nextAnswer = 0;
            for (var index = 0; index < batch.Count; index++)
            {
                if (nextAnswer < answers.Length && batch.Indexes[nextAnswer] == index)
                {
                    Write(writer, batch.Commands[nextAnswer].Kind, answers[nextAnswer], valueTypes?[nextAnswer]);
                    nextAnswer++;
                }
                else
                {
                    writer.WriteNullValue();
                }

                var unsentBytes = writer.BytesCommitted + writer.BytesPending - sentBytes;
                if (unsentBytes >= ChunkBytes)
                {
                    writer.Flush();
                    sentBytes = writer.BytesCommitted;
                    if ((await output.FlushAsync()).IsCompleted)
                    {
                        return;
                    }
                }
            }

            writer.WriteEndArray();
            writer.WriteEndObject();
        }
        catch (Exception) when (exchange.ClientIsGone)
        {
            // The pipe of a closed connection returns no buffer.
        }
    }

    private static void Write(Utf8JsonWriter writer, CommandKind kind, in Answer answer, string? type)
    {
        var result = answer.Result;

        // A delete of a missing record is a success, with "deleted":false.
        var isDelete = kind is CommandKind.Delete or CommandKind.CompareAndDelete;
        writer.WriteStartObject();
        if (result.Code != ResultCode.Ok && !(isDelete && result.Code == ResultCode.NotFound))
        {
            WriteProblem(writer, answer);
        }
        else
        {
            writer.WriteNumber(Status, 200);
            if (isDelete)
            {
                writer.WriteBoolean(Deleted, result.Code == ResultCode.Ok);
            }
            else
            {
                if (kind is CommandKind.Get or CommandKind.Increment)
                {
                    RecordAnswers.WriteValue(writer, new ShownValue(result.Value, type));
                }

                if (kind != CommandKind.Check)
                {
                    writer.WriteString(Version, result.Version.ToString());
                    RecordAnswers.WriteExpiry(writer, result.ExpiresAtMs);
                }
            }
        }

        writer.WriteEndObject();
    }

    /// <summary>The fields of a problem document, without <c>type</c> and <c>title</c>.</summary>
    private static void WriteProblem(Utf8JsonWriter writer, in Answer answer)
    {
        var kind = Problems.Of(answer.Result.Code);
        var problem = Problems.Document(kind, answer);
        writer.WriteNumber(Status, kind.Status);
        writer.WriteString("code"u8, kind.Code);
        writer.WriteString("detail"u8, problem.Detail);
        if (problem.Version is not null)
        {
            writer.WriteString(Version, problem.Version);
        }

        if (problem.Leader is { } leader)
        {
            writer.WriteStartObject("leader"u8);
            writer.WriteString("node"u8, leader.Node);
            writer.WriteString("http"u8, leader.Http);
            writer.WriteEndObject();
        }

        if (problem.LogTimeMs is { } logTimeMs)
        {
            writer.WriteNumber("logTimeMs"u8, logTimeMs);
        }

        if (problem.Stretch is not null)
        {
            writer.WriteString("stretch"u8, problem.Stretch);
        }

        if (problem.Exhausted is not null)
        {
            writer.WriteString("exhausted"u8, problem.Exhausted);
        }

        if (problem.Forgotten is true)
        {
            writer.WriteBoolean("forgotten"u8, true);
        }
    }
}
