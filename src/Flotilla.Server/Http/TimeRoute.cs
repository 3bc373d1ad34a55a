using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Http;

/// <summary>The route <c>/time</c>, from which tools take the time instead of trusting the clock of their own machine.</summary>
internal sealed class TimeRoute(RouteServices services)
{
    /// <summary>Answers a request.</summary>
    public Task Answer(HttpExchange exchange, RequestTarget _) =>
        CallParameters.TryParse(exchange, default, services.Options, out var call) is { } problem
            ? exchange.Fail(Problems.BadRequest, problem)
            : AnswerAsync(exchange, call);

    private async Task AnswerAsync(HttpExchange exchange, CallOptions call)
    {
        var page = await services.Served.ShardTime.ReadAsync(call);
        if (page.Code != ResultCode.Ok)
        {
            // No failure is the caller's fault, so each is reported as an outage, which a client retries.
            var failure = new Answer(CommandResult.Of(ResultCode.NoQuorum), page.Shard, page.Leader, page.LeaderHttp, page.Detail);
            await RecordAnswers.Failed(exchange, failure);
            return;
        }

        exchange.ResponseHeaders.CacheControl = "no-store";
        await exchange.Send(200, new TimeDocument(page.TimeMs), QueueDocumentsJson.Default.TimeDocument);
    }
}
