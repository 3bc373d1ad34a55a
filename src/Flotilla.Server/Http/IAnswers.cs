namespace Flotilla.Server.Http;

/// <summary>Answers the requests of a listener.</summary>
internal interface IAnswers
{
    /// <summary>Answers a request, whose route is known.</summary>
    Task Answer(HttpExchange exchange, RequestTarget target);

    /// <summary>Called when a request has finished.</summary>
    void End(HttpExchange exchange);
}
